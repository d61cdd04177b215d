/** The packed package in a traced build of Nitro 3.0.0, whose tracer follows only imports. */
import * as assert from 'node:assert/strict';
import { cpSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { install, ROOT, run, type Steps } from './kit.ts';

/** A plugin runs when the build is loaded. The preset `node-middleware` traces like the default, but opens no port. */
const PLUGIN = `
import { kv, openCluster } from 'synod';
export default async () => {
  const cluster = await openCluster({ directory: 'data', replicas: 1, shards: 1 });
  await kv(cluster).put('k', 'hello');
  console.log('value:', (await kv(cluster).get('k')).value);
  await cluster.close();
};
`;

export function useNitro(steps: Steps, folder: string, tarball: string): void {
  const [app, deployed] = [join(folder, 'nitro'), join(folder, 'nitro-deployed')];
  install(app, tarball, 'nitro@3.0.0');
  mkdirSync(join(app, 'plugins'));
  writeFileSync(join(app, 'plugins', 'synod.mjs'), PLUGIN);
  steps.check('a build of Nitro has every dependency, and runs outside its project', () => {
    run(app, 'npx', 'nitro', 'build', '--preset', 'node-middleware');
    cpSync(join(app, '.output'), deployed, { recursive: true, dereference: true });
    const traced = join(deployed, 'server', 'node_modules');
    const { dependencies } = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'));
    for (const name of Object.keys(dependencies)) assert.ok(existsSync(join(traced, name)), `the build lacks ${name}`);
    const output = run(deployed, process.execPath, 'server/index.mjs');
    assert.match(output, /value: hello/);
  });
}
