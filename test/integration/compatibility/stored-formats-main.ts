/**
 * `stored-formats-main.js CHECKOUT FOLDER SUFFIX` writes the fixtures of stored-formats.test with the release that is
 * built in CHECKOUT. Each holds a data directory, and the number of acknowledged increments in the file `count`.
 */

import { deepEqual, equal, ok } from 'node:assert';
import { spawnSync } from 'node:child_process';
import fs, { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Synod from '../../../src/index.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { rangeOfKind } from '../../../src/wire/kv/message-format.ts';
import { RESERVED_DEFERRED } from '../../../src/wire/kv/reserved-kinds.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { packDirectory } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { BURST, PAYEES, SMALL_LIMIT, writePayments } from './stored-messages.ts';

const [checkout, folder, suffix, form] = process.argv.slice(2);
const entry = pathToFileURL(resolve(checkout, 'dist/src/index.js')).href;
const { kv, openCluster, openNode } = (await import(entry)) as typeof Synod;

type Payments = Synod.Opened<Synod.Cluster | Synod.Node, UntypedMachine>;

let count = 0;

async function increment(handle: Payments): Promise<void> {
  count = (await kv(handle).increment('count', 1, { id: `${count + 1}` })) as number;
}

function kill(): void {
  writeFileSync(join(folder, 'stored', 'count'), `${count}`);
  process.kill(process.pid, 'SIGKILL');
}

/** Ends the process as soon as the directory's metadata says that new shards await their installation. */
function killAtSwitch(file: string, formats: readonly number[]): void {
  const { renameSync } = fs;
  fs.renameSync = (from, to) => {
    renameSync(from, to);
    if (basename(`${to}`) === file && formats.includes(JSON.parse(readFileSync(to, 'utf8')).format)) kill();
  };
  syncBuiltinESMExports();
}

/** Fills the backlog of Ann's shard, so that it defers two messages from the other shard. */
async function defer(cluster: Payments): Promise<void> {
  for (let group = 0; group < BURST / 50; group++) {
    const payment = { to: `payee-${group}-`, amount: 1, memo: 60_000 };
    await cluster.propose('ann', { type: 'plan', count: 50, afterMs: 0, payment });
  }
  // Timers fire at the start of a batch.
  for (let batch = 0; batch < 20; batch++) await cluster.propose('ann', { type: 'plan', count: 0 });
  ok((await cluster.read('ann', 'paid')) < BURST, 'some timers wait');
  const payer = PAYEES.find((key) => cluster.shardOf(key) !== cluster.shardOf('ann')) as string;
  for (const amount of [1, 2]) await cluster.propose(payer, { type: 'pay', to: 'ann', amount });
  const calls = KvCalls.of(cluster);
  await until(async () => (await calls.range('ann', rangeOfKind(RESERVED_DEFERRED))).entries.length === 2);
  deepEqual(await cluster.read('ann', 'received'), null);
}

async function write(): Promise<void> {
  const [port] = await freePorts(1);
  const isNode = form.startsWith('node');
  const open = (change = {}): Promise<Payments> => {
    const files = { machine: writePayments(folder, entry), directory: join(folder, 'stored', 'data') };
    const options = { ...files, shards: 2, payloadBytesMax: SMALL_LIMIT, timeoutMs: 120_000, spinUs: 0, ...change };
    if (!isNode) return openCluster<UntypedMachine>({ ...options, replicas: 1 });
    return openNode<UntypedMachine>({ ...options, id: 1, members: `1@127.0.0.1:${port}`, bootstrap: true });
  };
  const first = await open();
  await increment(first);
  for (const to of PAYEES) await first.propose('zoe', { type: 'pay', to, amount: 1 }, { id: to });
  for (const to of PAYEES) await until(async () => (await first.read(to, 'received')) !== null);
  if (form === 'cluster-killed') return kill();
  if (form === 'cluster-deferred') await defer(first);
  await first.close();
  if (form === 'cluster-deferred') return kill();
  if (form.endsWith('switching'))
    killAtSwitch(isNode ? 'node.json' : 'cluster.json', isNode ? [5, 7, 11, 13] : [4, 6, 10, 12]);
  const second = await open({ shards: 3, reshard: 'rolling' });
  // The writes during the build become edits of the new snapshots.
  while (second.status().shards.length < 3) await increment(second);
  equal(form, 'node-resharded');
  kill();
}

function writeAll(): void {
  for (const form of ['cluster-killed', 'cluster-switching', 'cluster-deferred', 'node-switching', 'node-resharded']) {
    const scratch = mkdtempSync(join(tmpdir(), 'synod-fixture-'));
    const args = [process.argv[1], checkout, scratch, suffix, form];
    if (spawnSync(process.execPath, args, { stdio: 'inherit' }).signal !== 'SIGKILL')
      throw new Error(`The writer of ${form} failed.`);
    writeFileSync(join(folder, `formats-${form}-${suffix}.br`), packDirectory(join(scratch, 'stored')));
    rmSync(scratch, { recursive: true });
  }
}

if (form === undefined) writeAll();
else await write();
