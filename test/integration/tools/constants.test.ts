/** Checks that inlining constants does not change what the bundled modules compute. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'esbuild';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { inlineConstants } from '../../../.build/constants.ts';

const test = suite('constants');

const LAYOUT = `export const WORD = 0x10;
export const BELOW = -WORD / 8;
export const HERE = process.pid;
export const NEXT = HERE + 1;
`;
const MAIN = `import { BELOW, NEXT, WORD as SIZE, WORD, } from './layout.js';
export { WORD as PUBLIC } from './layout.js';
const TWICE = 2 * WORD;
export const at = (words) => words[TWICE];
export const values = [BELOW ** 2, 1 - BELOW, SIZE, { WORD }, 'WORD', ((WORD) => WORD)(7), NEXT];
export const next = () => NEXT;
`;

test('constants are inlined, but shadowed names, strings, exports and machine-dependent values are preserved', async () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-constants-'));
  try {
    writeFileSync(join(root, 'layout.js'), LAYOUT);
    writeFileSync(join(root, 'main.js'), MAIN);
    const options = { bundle: true, write: false, format: 'esm' } as const;
    const { outputFiles } = await build({
      ...options,
      entryPoints: [join(root, 'main.js')],
      plugins: [inlineConstants()],
    });
    const { at, values, next, PUBLIC } = await import(
      `data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`
    );
    assert.match(String(at), 'words[32]');
    assert.match(String(next), 'NEXT');
    assert.equal([PUBLIC, ...values], [16, 4, 3, 16, { WORD: 16 }, 'WORD', 7, process.pid + 1]);
  } finally {
    rmSync(root, { recursive: true });
  }
});

test.run();
