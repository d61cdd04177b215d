/** Read grants of real processes, whose calling threads read: under suspension, and through a rolling resharding. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { NodeCluster } from '../../support/node-cluster.ts';
import { until } from '../../support/until.ts';

/** Leases of half a second do not lapse on a busy host. */
const OPTIONS = { shards: 1, workers: 1, readGrants: true, electionTimeoutTicks: 100, timeoutMs: 60_000 };
const ALL = [0, 1, 2];
const test = suite('read grants of processes');
const withAddon = loadNative('auto').binding === undefined ? test.skip : test;
let cluster: NodeCluster;
let written = 0;

async function write(at: number): Promise<void> {
  await cluster.node(at).propose('k', kv.put('k', `${++written}`));
}

async function expectCurrent(at: number): Promise<void> {
  const reply = await cluster.node(at).read('k', kv.get('k'), { consistency: 'lease' });
  assert.is(new TextDecoder().decode(kv.decodeReply(reply).value), `${written}`);
}

/** Writes and reads until there are `count` shards, and both followers read under a grant. */
function untilGranted(count = 1): Promise<void> {
  return until(async () => {
    await write(written % 3);
    for (let n = 0; n < 2; n++) await Promise.all(ALL.map(expectCurrent));
    const shards = (await Promise.all(ALL.map((at) => cluster.node(at).status()))).flatMap(({ shards }) => shards);
    const holders = shards.filter(({ readGrants }) => readGrants?.isHeld === true && readGrants.localReads > 0);
    return shards.length === 3 * count && holders.length === 2;
  });
}

test.before(async () => {
  cluster = await NodeCluster.make(3, OPTIONS);
  await cluster.startAll(true);
});
test.after(() => cluster.close());

for (const [offset, role] of ['leader', 'holder'].entries())
  withAddon(`writes go on beside a suspended ${role}, whose first get after waking sees them`, async () => {
    await untilGranted();
    const suspended = (Math.max(0, await cluster.leaderOf(0, 0)) + offset) % 3;
    cluster.node(suspended).pause();
    await write((suspended + 1) % 3);
    await expectCurrent((suspended + 2) % 3);
    const read = expectCurrent(suspended);
    cluster.node(suspended).resume();
    await read;
  });

withAddon('gets stay current through a rolling resharding, and the new shards have grants', async () => {
  for (const at of ALL) {
    await untilGranted();
    await cluster.node(at).close();
    await cluster.start(at, { shards: 2, reshard: 'rolling' });
  }
  await untilGranted(2);
});

test.run();
