// Copies only the files that @vercel/nft finds, as a standalone build of Next.js does, and runs the copy.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { nodeFileTrace } from '@vercel/nft';

const { fileList } = await nodeFileTrace(['example.mjs']);
const loadedByPath = readdirSync('node_modules/synod', { recursive: true }).filter((file) =>
  /^(?!node_modules).*(\.node|\.wasm|\.mjs|dashboard\/\w+\.(html|css|js))$/.test(file),
);
assert.deepEqual(
  loadedByPath.filter((file) => !fileList.has(join('node_modules/synod', file))),
  [],
);
// The copy is made outside the project, so that it cannot find the project's node_modules.
const image = mkdtempSync(join(tmpdir(), 'synod-traced-'));
try {
  for (const file of fileList) cpSync(file, join(image, file));
  execFileSync(process.execPath, ['example.mjs'], { cwd: image, stdio: 'inherit' });
} finally {
  rmSync(image, { recursive: true });
}
