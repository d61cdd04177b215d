/** The packed package under Yarn 4, whose Plug'n'Play replaces Node's module resolution and most of `node:fs`. */
import * as assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { install, readmeExample, run, type Steps } from './kit.ts';

/** Uses each kind of file access. A node renews its generation stamp when it closes. */
const STORED = `
import { readFileSync } from 'node:fs';
import { kv, openCluster, openNode, restore } from 'synod';
const native = process.argv[2];
const report = (_, message) => /stamp/.test(message) && console.log(message);
const logger = { debug() {}, info() {}, warn: report, error: report };
const settings = { id: 1, members: '1@127.0.0.1:7101', listen: '127.0.0.1:0', directory: native, shards: 2 };
const node = await openNode({ ...settings, bootstrap: true, native, logger });
await node.ready();
const value = 'x'.repeat(100_000);
for (let key = 0; key < 30; key++) await kv(node).put('key' + key, value);
const stamp = () => readFileSync(native + '/stamp.json', 'utf8');
const before = stamp();
await node.backup(native + '.backup');
await kv(node).put('later', 'y');
await node.close();
await restore(native + '.backup', native + '-restored');
const cluster = await openCluster({ directory: native + '-restored', shards: 2, replicas: 1, native });
console.log(process.versions.pnp !== undefined, stamp() !== before, (await kv(cluster).get('key29')).value === value);
await cluster.close();
`;

export function useYarn(steps: Steps, folder: string, tarball: string): void {
  const [tools, app] = [join(folder, 'yarn-tools'), join(folder, 'yarn')];
  install(tools, '@yarnpkg/cli-dist@4.19.0');
  const settings = {
    npmRegistryServer: run(tools, 'npm', 'config', 'get', 'registry').trim(),
    globalFolder: join(tools, 'global'),
    enableTelemetry: false,
  };
  const files = {
    'package.json': '{ "private": true }',
    'yarn.lock': '',
    '.yarnrc.yml': JSON.stringify(settings),
    'example.mjs': readmeExample(),
    'stored.mjs': STORED,
  };
  mkdirSync(app);
  for (const [name, text] of Object.entries(files)) writeFileSync(join(app, name), text);
  const yarn = (...args: string[]): string => run(app, join(tools, 'node_modules', '.bin', 'yarn'), ...args);
  steps.check("Yarn 4 installs it with Plug'n'Play, and the README's example runs", () => {
    yarn('add', `synod@file:${tarball}`);
    assert.equal(yarn('node', 'example.mjs'), 'hello\n');
  });
  for (const native of ['auto', 'off']) {
    steps.check(`under Yarn 4, with native: ${native}, a node renews its stamp, and its backup restores`, () => {
      assert.equal(yarn('node', 'stored.mjs', native), 'true true true\n');
    });
  }
  steps.check('under Yarn 4, the command verifies the stored log', () => {
    yarn('synod', 'log', 'verify', 'auto');
  });
}
