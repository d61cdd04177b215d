/** On an unsupported Node.js, every entry point names the release that it needs. `verify -- installed` uses a real one. */
import { spawnSync } from 'node:child_process';
import { globSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { transformSync } from 'esbuild';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const ROOT = fileURLToPath(new URL('../../../../', import.meta.url));
const manifest = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
const needed = Number(/^>=(\d+)$/.exec(manifest.engines.node)?.[1]);
const older = `${needed - 1}.9.0`;
const PRETEND = `data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '${older}' })`;

function assertRefused(entry: string, ...args: string[]): void {
  const cwd = mkdtempSync(join(tmpdir(), 'synod-old-node-'));
  try {
    const command = ['--import', PRETEND, join(ROOT, entry), ...args];
    const { status, stderr } = spawnSync(process.execPath, command, { cwd, encoding: 'utf8', timeout: 60_000 });
    assert.is(status, 1, entry);
    assert.match(stderr, `SynodError: Synod needs Node.js ${needed} or later, but this is Node.js ${older}. Upgrade`);
    assert.match(stderr, "code: 'ERR_SYNOD_CONFIG'");
    assert.equal(readdirSync(cwd), []);
  } finally {
    rmSync(cwd, { recursive: true });
  }
}

const test = suite('integration/host/old-node');

test('each public module fails when it is imported', () => {
  for (const target of Object.values<string | { default: string }>(manifest.exports))
    if (typeof target !== 'string') assertRefused(target.default);
});

test('the command fails before it creates the data directory', () => {
  assertRefused(manifest.bin.synod, 'node', '--id=1', '--members=1=127.0.0.1:7101', '--directory=data', '--bootstrap');
});

test('the bundles have no syntax, such as `using`, that would fail before the check or in a bundler', () => {
  for (const file of globSync('dist/joined/src/**/*.js', { cwd: ROOT })) {
    const code = readFileSync(join(ROOT, file), 'utf8');
    assert.ok(transformSync(code, { target: 'node20' }).code === transformSync(code).code, file);
  }
});

test.run();
