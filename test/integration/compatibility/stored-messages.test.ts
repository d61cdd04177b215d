/** Releases 0.6 to 0.14 wrote these fixtures through stored-messages-main.ts. They must never be regenerated. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { queue } from '../../../src/client/recipes/index.ts';
import { failedMessages, openCluster } from '../../../src/index.ts';
import { effort } from '../../support/effort.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { until } from '../../support/until.ts';
import { PAYEES, SMALL_LIMIT, writePayments } from './stored-messages.ts';

const ENTRY = new URL('../../../src/index.js', import.meta.url).href;
/** The number of the burst's timers that had their effect, as the writer printed it. */
const FIRED_IN_06 = 557;

const test = suite('messages stored by releases 0.6 to 0.14');
const more = effort(test.skip, test);

function open(scratch: MachineModules, form: string, change = {}, commit = 'd1b3956e') {
  unpackFixture(`messages-${form}-${commit}.br`, scratch.data);
  const options = { shards: 2, replicas: 1, payloadBytesMax: 1 << 17, timeoutMs: 120_000, spinUs: 0, ...change };
  return openCluster<UntypedMachine>({
    ...options,
    machine: writePayments(scratch.root, ENTRY),
    directory: scratch.data,
  });
}

async function assertWhole(form: string, change = {}, commit?: string): Promise<void> {
  using scratch = new MachineModules();
  await using cluster = await open(scratch, form, change, commit);
  const { format } = JSON.parse(readFileSync(join(scratch.data, 'cluster.json'), 'utf8'));
  assert.ok(format > 2, 'release 0.6 must refuse the directory now');
  assert.is(await cluster.propose('ann', { type: 'pay', to: 'bob', amount: 3, memo: 0 }, { id: 'bob3' }), 10);
  const receipts = async (): Promise<number> => (await queue(cluster, 'receipts').status()).waiting;
  await until(async () => (await receipts()) >= 4 * PAYEES.length);
  for (const to of PAYEES) assert.equal(await cluster.read(to, 'received'), ['ann1', 'ann2', 'ann3', 'ann4']);
  assert.equal([await cluster.read('ann', 'paid'), await receipts()], [41, 4 * PAYEES.length]);
  const failed: unknown[] = [];
  for await (const { from, to, error } of failedMessages(cluster).list()) failed.push([from, to, error.code]);
  // From 0.14 on, an error that does not come from `refusal` is a bug.
  assert.equal(failed, [['ann', 'closed', commit === '343999b9' ? 'ERR_SYNOD_MACHINE_FAILED' : 'CLOSED']]);
}

test('after a kill, pending messages and timers have their effect once, and ids and failed messages remain', () =>
  assertWhole('killed'));

more('the same holds after a clean close', () => assertWhole('closed'));

more('the same holds for releases 0.7 and 0.9 to 0.14', async () => {
  for (const commit of ['fd9428e6', '6128d894', '9d2940ec', '39b2e097', '4250dadc', 'afc8f294', '343999b9'])
    for (const form of ['killed', 'closed']) await assertWhole(form, {}, commit);
});

more('the same holds if the first start changes the shard count', () =>
  assertWhole('closed', { shards: 3, reshard: true }),
);

more('a log in which timers were dropped replays with the same result', async () => {
  using scratch = new MachineModules();
  await using cluster = await open(scratch, 'burst', { payloadBytesMax: SMALL_LIMIT });
  assert.is(await cluster.read('ann', 'paid'), FIRED_IN_06);
});

test.run();
