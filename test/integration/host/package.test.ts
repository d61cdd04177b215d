/** Unpacks the tarball with only its dependencies, and runs the README's example exactly as written. */
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const root = join(dirname(fileURLToPath(import.meta.url)), '..', '..', '..', '..');
const EXAMPLE_MS = 60_000;

/** The Lua engine is not a dependency, so the package must contain it. */
const SCRIPT_EXAMPLE = `
import { connect } from 'node:net';
import { openNode } from 'synod';
const place = { id: 1, members: '1@127.0.0.1:1', listen: '127.0.0.1:0', resp: { listen: 0 } };
const node = await openNode({ ...place, shards: 1, durability: 'memory', bootstrap: true });
await node.ready();
const socket = connect(new URL(node.respUrl).port, '127.0.0.1');
socket.end('*3\\r\\n$4\\r\\nEVAL\\r\\n$10\\r\\nreturn 6*7\\r\\n$1\\r\\n0\\r\\n');
for await (const reply of socket) process.stdout.write(reply);
await node.close();`;

const test = suite('integration/host/package');

test("the README's example and a Redis script run from the packed tarball", () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-package-'));
  try {
    const packed = execFileSync('npm', ['pack', '--ignore-scripts', '--json', '--pack-destination', home], {
      cwd: root,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    });
    const [{ filename }] = JSON.parse(packed) as [{ filename: string }];
    execFileSync('tar', ['-xzf', join(home, filename), '-C', home]);
    assert.ok(existsSync(join(home, 'package/native/include/example/tally.c')), 'the manual compiles it');
    mkdirSync(join(home, 'node_modules'));
    renameSync(join(home, 'package'), join(home, 'node_modules', 'synod'));
    for (const dependency of ['piscina', 'yaml'])
      symlinkSync(join(root, 'node_modules', dependency), join(home, 'node_modules', dependency));
    writeFileSync(join(home, 'example.mjs'), example());
    const options = { cwd: home, encoding: 'utf8', timeout: EXAMPLE_MS } as const;
    assert.is(execFileSync(process.execPath, ['example.mjs'], options), 'hello\n');
    assert.is(execFileSync(process.execPath, ['example.mjs'], options), 'hello\n', 'and again, over its own directory');
    writeFileSync(join(home, 'script.mjs'), SCRIPT_EXAMPLE);
    assert.is(execFileSync(process.execPath, ['script.mjs'], options), ':42\r\n');
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test('typesVersions has the types of every subpath, for compilers that ignore exports', () => {
  const { exports, typesVersions } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const subpaths = Object.entries<{ types?: string }>(exports).filter(([path, { types }]) => path !== '.' && types);
  const expected = Object.fromEntries(subpaths.map(([path, { types }]) => [path.slice('./'.length), [types]]));
  assert.equal(typesVersions, { '*': expected });
});

/** The first JavaScript block of the README. */
function example(): string {
  const block = /```js\n([\s\S]*?)```/.exec(readFileSync(join(root, 'README.md'), 'utf8'))?.[1];
  assert.type(block, 'string');
  return block as string;
}

test.run();
