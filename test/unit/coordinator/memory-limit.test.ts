import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { MemoryLimit } from '../../../src/coordinator/memory-limit.ts';
import { BY_ADDRESS_SPACE, MemoryGauge, GAUGE_UNIT_BYTES as UNIT } from '../../../src/rings/memory-gauge.ts';

/** Nodes 1, 2, … with these limits, in units of the gauge. A pair also has the limit of the cold part. */
function cluster(...limits: (number | [number, number])[]) {
  const members = limits.map((_, index) => index + 1);
  const nodes = limits.map((both, index) => {
    const [units, coldUnits = 0] = [both].flat();
    const gauge = new MemoryGauge(new SharedArrayBuffer(128));
    gauge.setLimit(units * UNIT);
    const warnings: string[] = [];
    const limit: MemoryLimit = new MemoryLimit(gauge, {
      id: index + 1,
      others: () => members.filter((id) => id !== index + 1),
      send: (to, message) => nodes[to - 1].limit.onPeerMessage(index + 1, message),
      warn: (text) => warnings.push(text),
      shards: 1,
      coldBytesMax: coldUnits * UNIT,
      state: {
        get isFull() {
          return gauge.isFull;
        },
        get capacityBytes() {
          return gauge.limitBytes;
        },
      },
    });
    return { gauge, limit, warnings, seen: () => [gauge.limitBytes / UNIT, gauge.limiter] };
  });
  return { members, nodes };
}

const test = suite('coordinator/memory-limit');

test('the smallest limit applies, also to a node that has heard of it only from a third', () => {
  const { members, nodes } = cluster(0, 50, 100);
  nodes[1].limit.announce(3);
  nodes[2].limit.announce(1);
  nodes[0].limit.announce(2);
  assert.equal(
    nodes.map(({ seen }) => seen()),
    [
      [50, 2],
      [50, 0],
      [50, 2],
    ],
  );
  members.splice(1, 1);
  nodes[0].limit.check();
  assert.equal(nodes[0].seen(), [100, 3], 'a removed member limits nobody');
});

test("a node's own word replaces an old one, and hearsay does not", () => {
  const { nodes } = cluster(100, 100, 100);
  const say = (from: number, stateLimits: unknown) => nodes[0].limit.onPeerMessage(from, { stateLimits } as never);
  say(2, [[2, 10 * UNIT]]);
  say(2, [[2, 80 * UNIT]]);
  say(3, [
    [2, 10 * UNIT],
    [1, UNIT],
  ]);
  say(3, 'nonsense');
  assert.equal(nodes[0].seen(), [80, 2]);
});

test('the operator is warned once before the limit and once at it, and again after the state has shrunk', () => {
  const [{ gauge, limit, warnings }] = cluster(100).nodes;
  const share = new Int32Array(new SharedArrayBuffer(4));
  const counts = [79, 80, 90, 100, 99, 100, 69, 85].map((units) => {
    gauge.setShare(share, 0, units);
    limit.check();
    return warnings.length;
  });
  assert.equal(counts, [0, 1, 1, 2, 2, 2, 2, 3]);
});

test('the address space lowers the limit, unless there is none', () => {
  const { nodes } = cluster(100, 20, 0);
  for (const { limit } of nodes) {
    limit.start(() => 30 * UNIT);
    limit.close();
  }
  assert.equal(
    nodes.flatMap(({ seen }) => seen()),
    [30, BY_ADDRESS_SPACE, 20, 0, 0, 0],
  );
  nodes[0].limit.onFull();
  assert.match(nodes[0].warnings[0], 'ulimit -v');
});

test("a member's buffers lower the limit of the others, for as long as it says so", () => {
  const { nodes } = cluster(100, 50);
  const [large, small] = nodes;
  const shares = new Int32Array(new SharedArrayBuffer(8));
  for (const { gauge } of nodes) gauge.setBudget(UNIT, UNIT);
  small.limit.announce(1);
  small.gauge.setBuffers(shares, 0, 31);
  small.limit.check();
  assert.equal(large.seen(), [20, 2]);
  large.gauge.setBuffers(shares, 1, 11);
  small.limit.check();
  assert.equal(large.seen(), [30, 2], 'buffers that both have count once');
  small.gauge.setBuffers(shares, 0, 90);
  small.limit.check();
  assert.equal(large.seen(), [17, 2], 'buffers leave an eighth of the limit');
  assert.not(large.gauge.isFull || small.gauge.isFull);
  small.limit.forget(1);
  for (let i = 0; i < 3; i++) for (const { limit } of [small, large]) limit.check();
  assert.equal(large.seen(), [50, 2]);
});

test('what is cold beyond the room of the smallest member counts as used, and both limits cause a warning', () => {
  const { nodes } = cluster([100, 1000], [100, 500]);
  const [{ gauge, limit, warnings }] = nodes;
  nodes[1].limit.announce(1);
  const shares = new Int32Array(1);
  gauge.setCold(shares, 0, 450);
  limit.check();
  assert.equal([gauge.coldLimitBytes / UNIT, gauge.usedBytes, warnings.length], [500, 0, 1]);
  assert.match(warnings[0], 'raise coldBytesMax');
  gauge.setCold(shares, 0, 600);
  assert.equal([gauge.usedBytes / UNIT, gauge.isFull], [100, true]);
});

test('a member without the setting limits the records that are only on disk, and not the file with its copies', () => {
  const { members, nodes } = cluster([100, 1000], 110);
  const [{ gauge, limit, warnings }] = nodes;
  nodes[1].limit.announce(1);
  const shares = new Int32Array(3);
  gauge.setShare(shares, 0, 65);
  gauge.setCold(shares, 1, 90);
  gauge.setUnloaded(shares, 2, 20);
  limit.check();
  assert.equal([gauge.usedBytes / UNIT, gauge.isFull, warnings], [75, false, []]);
  gauge.setUnloaded(shares, 2, 45);
  limit.check();
  assert.ok(gauge.isFull);
  assert.match(warnings[0], 'some member lacks coldBytesMax');
  members.pop();
  limit.check();
  assert.is(gauge.usedBytes / UNIT, 65);
});

test.run();
