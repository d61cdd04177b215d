/**
 * `stored-orders-main.js CHECKOUT FOLDER SUFFIX` writes the fixtures of stored-orders.test with the release that is built
 * in CHECKOUT: a cluster with a plain-state machine, three nodes with a store-backed one, the same nodes after a change
 * from two to three shards, and a backup of a stopped node. Each exists once after a clean close and once after
 * `kill -9`. The nodes are also stored at three steps of their switch. The writers run in the time zone of Tokyo.
 */
import { equal } from 'node:assert';
import { execFileSync, spawnSync } from 'node:child_process';
import fs, { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { loadRelease, type ReleaseApi } from './release-api.ts';
import { askRedis, CUSTOMERS, NEW_SHARDS, SHARDS, SWITCH_STEPS, writeOrders } from './stored-orders.ts';

const [checkout, folder, suffix, form, end] = process.argv.slice(2);
const urlOf = (path: string): string => pathToFileURL(resolve(checkout, 'dist/src', path)).href;

/** Leaves a job in each state but taken, which a test could not wait out. */
async function fillQueue(handle: Parameters<ReleaseApi['queue']>[0]): Promise<void> {
  const { queue } = await loadRelease(checkout);
  const jobs = queue<string>(handle, 'mail', { attemptsMax: 1 });
  for (const id of ['done', 'failed']) await jobs.add(id, { id });
  const stop = new AbortController();
  const work = async ({ id }: { id: string }): Promise<void> => {
    if (id === 'done') return;
    stop.abort();
    throw new Error('no such address');
  };
  await jobs.process(work, { signal: stop.signal });
  for (const id of ['first', 'second']) await jobs.add(id, { id });
  await jobs.add('delayed', { id: 'delayed', delayMs: 3_600_000 });
}

/**
 * Stores the directories as a kill would leave them after certain writes of `node.json`. At these steps, no thread but
 * this one writes to them.
 */
function storeSwitch(directory: string): void {
  const steps = new Map([
    ['built built prepared', 'one-prepared'],
    ['prepared prepared prepared', 'all-prepared'],
    ['installing prepared prepared', 'one-installing'],
  ]);
  const { renameSync } = fs;
  fs.renameSync = (from, to) => {
    renameSync(from, to);
    if (!`${to}`.endsWith('node.json')) return;
    const files = [1, 2, 3].map((id) => JSON.parse(readFileSync(join(directory, `${id}/node.json`), 'utf8')));
    const states = files.map((file) => (file.isInstalling ? 'installing' : file.prepared ? 'prepared' : 'built'));
    const state = states.sort().join(' ');
    if (steps.has(state)) writeFileSync(join(folder, `${steps.get(state)}.br`), packDirectory(directory));
    steps.delete(state);
  };
  syncBuiltinESMExports();
}

async function write(): Promise<void> {
  const { kv, openCluster, openNode } = (await import(urlOf('index.js'))) as typeof Synod;
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const directory = join(folder, 'data');
  const open = async (version: number, change = {}) => {
    const machine = writeOrders(folder, urlOf('index.js'), form === 'cluster' ? 'plain' : 'store', version);
    const options = { machine, shards: SHARDS, timeoutMs: 120_000, spinUs: 0, ...change };
    if (form === 'cluster') return [await openCluster<UntypedMachine>({ ...options, directory })];
    const nodes = await Promise.all(
      members.map(({ id }) =>
        openNode<UntypedMachine>({ ...options, id, members, directory: join(directory, `${id}`), bootstrap: true }),
      ),
    );
    await until(() => nodes.every((node) => node.status().machine?.activeVersion === version));
    return nodes;
  };

  const first = await open(1);
  for (const key of CUSTOMERS) {
    await first[0].propose(key, { euros: 5, timer: 'soon', afterMs: 1 }, { id: 'before' });
  }
  for (const key of CUSTOMERS) await until(async () => (await first[0].read(key, null)).fired.length === 1);
  await kv(first[0]).increment('count', 1, { id: 'before' });
  await Promise.all(first.map((handle) => handle.close()));

  let second = await open(2);
  const [handle] = second;
  const redis = {
    ...(await import(urlOf('server/resp/server.js'))),
    ...(await import(urlOf('server/resp/listener.js'))),
  };
  await askRedis(
    redis,
    handle,
    'SET place zero',
    'SELECT 1',
    'SET place one',
    'SELECT 15',
    'SET place last EX 900000000',
  );
  await kv(handle).increment('count', 1, { id: 'after' });
  await fillQueue(handle);
  for (const key of CUSTOMERS) await handle.propose(key, { euros: 2, timer: 'late', afterMs: 3000 }, { id: 'after' });
  // From 0.14 on, timers count downtime, so this one may fire after the stop for a resharding.
  for (const other of second)
    for (const key of CUSTOMERS) equal((await other.read(key, null)).fired.length, 1, 'the late timer is pending');
  if (form === 'resharded') {
    await Promise.all(second.map((other) => other.close()));
    storeSwitch(directory);
    second = await open(2, { shards: NEW_SHARDS, reshard: true });
    for (const key of CUSTOMERS) await kv(second[0]).put(key, 'resharded');
  }
  if (end === 'killed') process.kill(process.pid, 'SIGKILL');
  await Promise.all(second.map((other) => other.close()));
}

function writeAll(): void {
  const env = { ...process.env, TZ: 'Asia/Tokyo' };
  for (const [form, end, backedUp] of [
    ['cluster', 'closed'],
    ['cluster', 'killed'],
    ['nodes', 'closed', 'data/1'],
    ['nodes', 'killed', 'data/1'],
    ['resharded', 'closed'],
    ['resharded', 'killed'],
  ]) {
    const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
    const args = [process.argv[1], checkout, scratch, suffix, form, end];
    const { status, signal } = spawnSync(process.execPath, args, { env, stdio: 'inherit' });
    if (end === 'killed' ? signal !== 'SIGKILL' : status !== 0) throw new Error(`The writer of ${form} failed.`);
    writeFileSync(join(folder, `orders-${form}-${end}-${suffix}.br`), packDirectory(join(scratch, 'data')));
    if (form === 'resharded' && end === 'closed')
      for (const step of SWITCH_STEPS)
        copyFileSync(join(scratch, `${step}.br`), join(folder, `orders-switch-${step}-${suffix}.br`));
    if (backedUp !== undefined) {
      mkdirSync(join(scratch, 'backup'));
      const flags = ['--directory', join(scratch, backedUp), '--machine', join(scratch, 'orders-2.mjs')];
      const command = [resolve(checkout, 'dist/src/cli/main.js'), 'backup', join(scratch, 'backup/orders.synod')];
      execFileSync(process.execPath, [...command, ...flags], { env, stdio: 'inherit' });
      writeFileSync(join(folder, `orders-backup-${end}-${suffix}.br`), packDirectory(join(scratch, 'backup')));
    }
    rmSync(scratch, { recursive: true });
  }
}

if (form === undefined) writeAll();
else await write();
