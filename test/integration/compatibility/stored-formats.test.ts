/** These fixtures hold the formats of releases 0.7 to 0.14. They must never be regenerated (stored-formats-main.ts). */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { queue } from '../../../src/client/recipes/index.ts';
import { type Cluster, kv, type Node, type Opened, openCluster, openNode } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { BURST, PAYEES, writePayments } from './stored-messages.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;

type Payments = Opened<Cluster | Node, UntypedMachine>;

const test = suite('formats stored by releases 0.7 to 0.14');
const more = effort(test.skip, test);

type Check = (handle: Payments) => Promise<void>;

/** `format` is the number under 0.7. Release 0.8 has added 2 to each, 0.13 another 4, and 0.14 another 2. */
async function assertWhole(form: string, format: number, shards: number, check?: Check): Promise<void> {
  for (const commit of effort(['fd9428e6'], ['609ccd75', 'fd9428e6']))
    await assertWholeOf(commit, form, format, shards, check);
  for (const commit of effort(['27dd90b7'], ['27dd90b7', '6128d894', '9d2940ec', '39b2e097', '4250dadc']))
    await assertWholeOf(commit, form, format + 2, shards, check);
  await assertWholeOf('afc8f294', form, format + 6, shards, check);
  await assertWholeOf('343999b9', form, format + 8, shards, check);
}

async function assertWholeOf(commit: string, form: string, format: number, shards: number, check?: Check) {
  using scratch = new MachineModules();
  unpackFixture(`formats-${form}-${commit}.br`, scratch.root);
  const read = (path: string) => JSON.parse(readFileSync(join(scratch.root, path), 'utf8'));
  const [kind] = form.split('-');
  assert.is(read(`data/${kind}.json`).format, format);
  const [port] = await freePorts(1);
  const files = { machine: writePayments(scratch.root, ENTRY), directory: scratch.data };
  const options = { ...files, shards, reshard: true, payloadBytesMax: 1 << 20, timeoutMs: 120_000, spinUs: 0 };
  await using handle = await (kind === 'node'
    ? openNode<UntypedMachine>({ ...options, id: 1, members: `1@127.0.0.1:${port}` })
    : openCluster<UntypedMachine>({ ...options, replicas: 1 }));
  const sums = Array.from({ length: read('count') }, (_, index) => index + 1);
  assert.is((await kv(handle).get('count'))?.value, `${sums.length}`);
  assert.equal(await Promise.all(sums.map((sum) => kv(handle).increment('count', 1, { id: `${sum}` }))), sums);
  for (const [index, to] of PAYEES.entries()) {
    assert.equal(await handle.read(to, 'received'), ['zoe1']);
    assert.is(await handle.propose('zoe', { type: 'pay', to, amount: 1 }, { id: to }), index + 1);
  }
  assert.is(await handle.read('zoe', 'paid'), PAYEES.length);
  await check?.(handle);
}

test('a resharded node has the writes and ids in the edits of its snapshots', () =>
  assertWhole('node-resharded', 4, 3));

more('a node completes a switch that it had prepared', () => assertWhole('node-switching', 5, 3));

more('a log with the rules record replays, and its ids follow their keys', () => assertWhole('cluster-killed', 3, 5));

more('a cluster installs the shards of a committed switch', () => assertWhole('cluster-switching', 4, 3));

more('deferred messages and waiting timers have their effect once the backlog drains', () =>
  assertWhole('cluster-deferred', 3, 2, async (cluster) => {
    const receipts = async (): Promise<number> => (await queue(cluster, 'receipts').status()).waiting;
    const expected = PAYEES.length + BURST + 2;
    await until(async () => (await receipts()) >= expected);
    const payer = PAYEES.find((key) => cluster.shardOf(key) !== cluster.shardOf('ann'));
    assert.equal(await cluster.read('ann', 'received'), [`${payer}1`, `${payer}2`]);
    assert.equal([await cluster.read('ann', 'paid'), await receipts()], [BURST, expected]);
  }),
);

test.run();
