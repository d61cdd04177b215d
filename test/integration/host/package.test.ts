/** Unpacks the tarball with only its dependencies, and runs the README's programs exactly as written. */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { installTarball } from '../../support/tarball.ts';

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

test("the README's programs and a Redis script run from the packed tarball", () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-package-'));
  try {
    const installed = installTarball(home);
    assert.ok(existsSync(join(installed, 'native/include/example/tally.c')), 'the manual compiles it');
    const page = readFileSync(join(installed, 'README.md'), 'utf8');
    const files = [...page.matchAll(/```(?:js|yaml)\n((?:\/\/|#) (\S+)\n.*?)```/gs)];
    for (const [, text, name] of files) writeFileSync(join(home, name), text);
    // quick-start.test.ts runs the program of the three nodes.
    const programs = files.filter(([, text]) => text.includes('console.log') && !text.includes('openNode'));
    assert.is(programs.length, 3);
    const options = { cwd: home, encoding: 'utf8', timeout: EXAMPLE_MS } as const;
    // The first program also runs over its own directory.
    for (const [, text, name] of [programs[0], ...programs])
      assert.is(
        execFileSync(process.execPath, [name], options),
        [...text.matchAll(/console\.log\(.*\/\/ (.*\n)/g)].map(([, line]) => line).join(''),
      );
    const env = { ...process.env, SYNOD_SHARDS: '4' };
    assert.is(
      execFileSync(process.execPath, ['tuned.mjs'], { ...options, env }),
      '4\n',
      'the variable overrides the file',
    );
    assert.is(execFileSync(process.execPath, ['sell.mjs'], options), '{ seat: 2 }\n2\n', 'resharding keeps the data');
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

test.run();
