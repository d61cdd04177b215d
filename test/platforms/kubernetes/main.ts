/**
 * `npm run verify -- kubernetes [volume|shards|upgrade] [--from CHECKOUT]` follows the manual's Kubernetes procedures
 * against the real API server and StatefulSet controller, under writes. Each begins with a first start in a namespace
 * of its own. The upgrade starts from the manifests and the code of `--from`, a built checkout, or else of this one.
 */
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { parseArgs } from 'node:util';
import { ControlPlane } from './control-plane.ts';
import { installPrograms } from './programs.ts';
import { PODS, Site, type Surroundings } from './site.ts';

const ROLLOUT = [...PODS].reverse();

async function firstStart(site: Site, image = 'current'): Promise<void> {
  await site.generate('--shards 2', image);
  await site.shell(site.headerCommand(/synod cert .*/), image);
  await site.shell(site.headerCommand(/kubectl create secret .*/));
  await site.shell('kubectl apply -f orders.yaml');
  await site.rolledOut(PODS.length);
  site.kubelet.readyMin = PODS.length;
}

const laterStarts = (site: Site): string[] => site.kubelet.starts.slice(PODS.length);

/** The lowest pod is the hard case, because a rollout begins with the highest one even if another is down. */
async function volume(site: Site): Promise<void> {
  await firstStart(site);
  await site.underWrites(async (written) => {
    await site.kubelet.breakVolume('orders-0');
    await written();
    await site.apply('--shards 2 --rejoin 1');
    for (const pattern of [/kubectl delete pvc \S+ --wait=false/, /kubectl delete pod [^\s"]+/])
      await site.shell(site.headerCommand(pattern).replace('<ordinal>', '0'));
    await site.rolledOut(PODS.length + 1);
    await site.apply('--shards 2');
    assert.equal((await site.statefulSet()).metadata?.generation, 1, 'the StatefulSet is unchanged');
    assert.deepEqual(laterStarts(site), ['orders-0']);
    assert.equal(site.kubelet.readyMin, PODS.length - 1);
    // From here on, writes need the vote of the repaired node.
    await site.kubelet.breakVolume('orders-1');
  });
}

async function shards(site: Site): Promise<void> {
  await firstStart(site);
  await site.underWrites(async () => {
    await site.apply('--shards 4 --reshard');
    await site.rolledOut(2 * PODS.length);
    const stored = (): number[] =>
      site.kubelet.runs.map((run) => JSON.parse(readFileSync(join(run.volume, 'node.json'), 'utf8')).shards);
    await site.waitFor('every node stores 4 shards', () => stored().every((count) => count === 4));
    await site.rolledOut(2 * PODS.length);
  });
  assert.deepEqual(laterStarts(site), ROLLOUT);
}

/** As in the checklist, the application keeps its earlier client until every node is upgraded. */
async function upgrade(site: Site): Promise<void> {
  await firstStart(site, 'earlier');
  await site.underWrites(async () => {
    await site.apply('--shards 2');
    await site.rolledOut(2 * PODS.length);
  }, 'earlier');
  await site.underWrites((written) => written());
  assert.deepEqual(laterStarts(site), ROLLOUT);
  assert.equal(site.kubelet.readyMin, PODS.length - 1);
}

const PROCEDURES: Readonly<Record<string, (site: Site) => Promise<void>>> = { volume, shards, upgrade };

async function passes(name: string, surroundings: Surroundings): Promise<boolean> {
  const site = await Site.create(name, surroundings);
  try {
    await PROCEDURES[name](site);
    console.log(`ok      ${name}: ${site.writes} writes, each applied once`);
    return true;
  } catch (error) {
    console.log(`FAILED  ${name}: ${(error as Error).stack}`);
    return false;
  } finally {
    await site.close();
  }
}

async function main(): Promise<number> {
  const { values, positionals } = parseArgs({ allowPositionals: true, options: { from: { type: 'string' } } });
  const names = positionals.length > 0 ? positionals : Object.keys(PROCEDURES);
  const unknown = names.find((name) => !Object.hasOwn(PROCEDURES, name));
  if (unknown !== undefined) throw new Error(`Unknown procedure '${unknown}'. Choose from ${Object.keys(PROCEDURES)}.`);
  const current = fileURLToPath(new URL('../../../..', import.meta.url));
  const images = { current, earlier: resolve(values.from ?? current) };
  const programs = installPrograms();
  const home = mkdtempSync(join(tmpdir(), 'synod-kubernetes-'));
  const plane = new ControlPlane(programs, home);
  let passed = 0;
  try {
    await plane.start();
    for (const name of names) if (await passes(name, { plane, programs, home, images })) passed += 1;
  } finally {
    await plane.stop();
    if (passed === names.length) rmSync(home, { recursive: true });
    else console.log(`The logs of the control plane and the pods are in ${home}.`);
  }
  console.log(`${passed} passed, ${names.length - passed} failed`);
  return passed === names.length ? 0 : 1;
}

// Exiting kills the remaining child processes.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1));
process.exitCode = await main();
