import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FetchPace } from '../../../src/paxos/fetch-pace.ts';

const test = suite('paxos/fetch-pace');

/** Returns the slots that a worker fetches in a tick, while its groups together grow by 32 slots per tick. */
function fetchedPerTick(groups: number, sibling: FetchPace): number {
  const paces = Array.from({ length: groups }, () => new FetchPace(sibling));
  let fetched = 0;
  for (let tick = 0; tick < 300; tick++) {
    fetched = 0;
    for (const pace of paces) {
      pace.onTick((tick * 32) / groups);
      fetched += pace.allowance;
      if (tick > 0) pace.onRequest(pace.allowance);
    }
  }
  for (const pace of paces) pace.end();
  return fetched;
}

test('the same load over more shards does not make a catch-up take more from it', () => {
  const sibling = new FetchPace();
  assert.equal(
    [16, 8, 4].map((groups) => fetchedPerTick(groups, sibling)),
    [128, 128, 128],
  );
});

test.run();
