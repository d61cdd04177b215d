/** Tests `setLink` on a real cluster. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster } from '../../../src/index.ts';

/** Heartbeats time out as late as in a quiesced group. */
const PATIENT = { durability: 'memory', shards: 1, electionTimeoutTicks: 10_000, leaseMs: 0 } as const;

const test = suite('integration/workers/cut-links');

test('cutting the links of a leader starts an election, without waiting for a timeout', async () => {
  const cluster = await openCluster(PATIENT);
  try {
    const store = kv(cluster);
    await store.put('a', '1');
    const { leader } = cluster.status().shards[0];
    const cut = (): void => {
      for (const other of [0, 1, 2]) if (other !== leader) cluster.setLink(leader, other, false);
    };
    cut();
    // A frame that was already under way can end a follower's suspicion, so the cut is repeated.
    const repeats = setInterval(cut, 1000);
    await store.put('a', '2').finally(() => clearInterval(repeats));
    assert.is.not(cluster.status().shards[0].leader, leader);
  } finally {
    await cluster.close();
  }
});

test.run();
