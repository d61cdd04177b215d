/** Workers and router know a lane from its making to its end. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LANES_PER_GROUP_MAX } from '../../../../src/base/limits.ts';
import { validateOptions } from '../../../../src/config/index.ts';
import type { LaneClient } from '../../../../src/coordinator/calls/lane-client.ts';
import { LaneRegistry, type LaneWorkers } from '../../../../src/coordinator/calls/lane-registry.ts';
import type { Router } from '../../../../src/coordinator/calls/router.ts';
import { LANE_READS, LANE_WRITES } from '../../../../src/rings/layout.ts';
import { hasCode } from '../../../support/device-suite.ts';

function make() {
  const told: string[] = [];
  const routed = new Set<LaneClient>();
  const router = {
    addLane: (lane: LaneClient) => routed.add(lane) && told.push('routed'),
    removeLane: (lane: LaneClient) => routed.delete(lane) && told.push('unrouted'),
    lanesOf: (group: number) => [...routed].filter(({ shard }) => shard === group),
  } as unknown as Router;
  const workers: LaneWorkers = {
    bellsOf: () => [0, 1].map(() => ({ ring: () => false })),
    announce: (_lane, isKept) => told.push(isKept ? 'announced, kept' : 'announced'),
    withdraw: (_id, group) => {
      told.push('withdrawn');
      book.uncount(group);
    },
  };
  const config = {
    ...validateOptions({ durability: 'memory', shards: 4 }),
    laneBytes: 1 << 14,
    completionBytes: 1 << 14,
  };
  const book = new LaneRegistry(config, router, workers);
  return { told, book, other: () => new LaneRegistry(config, router, workers, book.counts) };
}

const test = suite('coordinator/calls/lane-registry');

test('a lane is announced to every replica before it is routed, and to workers that start later', () => {
  const { told, book } = make();
  const lane = book.make(3, LANE_WRITES);
  assert.equal(told, ['announced', 'routed']);
  const [data] = book.of(1, 3);
  assert.equal([data.laneId, data.groupId, data.lane === lane.lane], [lane.laneId, 3, true]);
  assert.ok(data.completions === lane.rings[1]);
  assert.equal(book.of(1, 2), []);
});

test("only a session's memory is growable, so that it bypasses malloc and takes no RAM until it is written", () => {
  const { book } = make();
  const growable = ({ lane, rings }: LaneClient): boolean[] => [lane, ...rings].map((memory) => memory.growable);
  assert.equal(growable(book.makeKept(0, 1, 1)), [true, true, true]);
  assert.equal(growable(book.make(0, LANE_WRITES)), [false, false, false]);
});

test('lanes without a session are removed at once', () => {
  const { told, book } = make();
  book.makeKept(0, 1, 1);
  assert.is(told[0], 'announced, kept');
  book.make(0, LANE_READS);
  told.length = 0;
  book.endAll();
  assert.equal(told, ['unrouted', 'withdrawn']);
  assert.equal([book.of(0, 0).length, book.ending, book.poll()], [1, 0, 0]);
});

test("the limit on a shard's lanes applies to all threads together", () => {
  const { book, other } = make();
  const threads = [book, other()];
  const lanes = Array.from({ length: LANES_PER_GROUP_MAX }, (_, n) => threads[n & 1].make(0, LANE_READS));
  assert.is(new Set(lanes.map(({ laneId }) => laneId)).size, LANES_PER_GROUP_MAX);
  for (const each of threads) assert.throws(() => each.make(0, LANE_READS), hasCode('ERR_SYNOD_FULL'));
  book.make(1, LANE_READS);
  book.remove(lanes[0]);
  threads[1].make(0, LANE_READS);
});

test.run();
