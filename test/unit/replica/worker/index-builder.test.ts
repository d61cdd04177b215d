/** Two workers of one process build indexes under a virtual clock and a shared memory limit. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { IndexBuilder, STALLED_MS } from '../../../../src/replica/worker/index-builder.ts';
import type { WorkerMessage } from '../../../../src/replica/worker/protocol.ts';
import { DOORBELL_WORDS, STATUS_WORDS } from '../../../../src/rings/layout.ts';
import { GAUGE_UNIT_BYTES, MemoryGauge } from '../../../../src/rings/memory-gauge.ts';
import { StatusReader } from '../../../../src/rings/status-block.ts';
import type { IndexSizes } from '../../../../src/storage/datadir/index-sizes.ts';
import { NO_ROOM } from '../../../../src/wire/kv/index-format.ts';
import { WAITING } from '../../../../src/wire/kv/message-commands.ts';
import { IndexedReplica, times } from '../../../support/indexed-replica.ts';

const test = suite('replica/worker/index-builder');
const MIB = 1 << 20;
const VALUES = 1000;

/** In each worker, the index `wide` takes about 1 MiB, and `narrow` a tenth of that. The limit is 8 MiB. */
function setUp(storeMib: number, indexSizes: IndexSizes = []) {
  const ms = Float64Array.of(1);
  const gauge = new MemoryGauge(new SharedArrayBuffer(4 * DOORBELL_WORDS));
  const [warnings, share] = [[] as string[], new Int32Array(1)];
  const posted: WorkerMessage[] = [];
  const post = (message: WorkerMessage) =>
    message.kind === 'warning' ? warnings.push(message.message) : posted.push(message);
  const setStore = (mib: number): void => gauge.setShare(share, 0, Math.round((mib * MIB) / GAUGE_UNIT_BYTES));
  gauge.setLimit(8 * MIB);
  setStore(storeMib);
  const narrow = { of: 'v*', by: () => [(ms[0] += 0.25)] };
  const wide = { of: 'v*', by: (value: number) => (value < 0 ? undefined : ['w'.repeat(480)]) };
  const workers = times(2, (groupId) => {
    const replica = new IndexedReplica({ narrow, wide }).fill('a', VALUES);
    const builder = new IndexBuilder({ ms, read() {} }, gauge, 2, post);
    const [group, block] = [{ isRunning: true, driver: replica }, new SharedArrayBuffer(4 * STATUS_WORDS)];
    const status = () => new StatusReader(block).indexes as NonNullable<StatusReader['indexes']>;
    return {
      replica,
      builder,
      group,
      status,
      onApplied: builder.add(group, replica.indexes, { groupId, status: block, indexSizes }),
    };
  });
  /** Lets each worker in turn do all it can, once a second. Returns what was seen meanwhile. */
  const run = (seconds: number) => {
    const seen = { steps: 0, wasFull: false, wasAwaited: false, peakBytes: 0 };
    for (let second = 0; second < seconds; second++, ms[0] += 1000)
      for (const { builder, status } of workers)
        for (builder.tick(); builder.work() > 0; seen.steps++) {
          seen.wasFull ||= gauge.isFull;
          seen.wasAwaited ||= status().isAwaited;
          seen.peakBytes = Math.max(seen.peakBytes, gauge.usedBytes + gauge.pendingBytes);
        }
    return seen;
  };
  const counts = (name: string): number[] => workers.map(({ replica }) => replica.count(name));
  return { ms, gauge, warnings, posted, workers, setStore, run, counts };
}

test('a build yields after a millisecond, or after as long as a busy worker was away', () => {
  const { ms, workers } = setUp(0);
  const lengths = [0, 0, 5, 500].map((awayMs) => {
    const from = (ms[0] += awayMs);
    workers[0].builder.work();
    return ms[0] - from;
  });
  assert.equal(lengths, [1, 1, 5, 10]);
  assert.is(workers[0].status().progress.toFixed(3), '0.051');
});

test('built indexes count as used memory, and deletes free it', () => {
  const { gauge, workers, run } = setUp(0);
  run(2);
  assert.equal(
    [gauge.pendingBytes, Math.round(gauge.usedBytes / MIB), workers[0].status().entries],
    [0, 2, 2 * VALUES],
  );
  for (const { replica, onApplied } of workers) {
    replica.propose(
      'a',
      times(VALUES, (i) => ({ name: `v${i}` })),
    );
    onApplied();
  }
  assert.is(gauge.usedBytes, 0);
});

test('a state that was full is full again after a restart, and has its indexes', () => {
  const { gauge, run, counts } = setUp(6);
  run(3);
  assert.equal([counts('wide'), gauge.isFull, gauge.pendingBytes], [[VALUES, VALUES], true, 0]);
});

/** The sizes that a run without a record reports. */
function recordedSizes(): IndexSizes {
  const { run, posted } = setUp(0);
  run(3);
  return posted.findLast((message) => message.kind === 'indexes')?.sizes ?? [];
}

test('a restart reserves the recorded memory before the first step of the build', () => {
  const { gauge, run, counts, posted } = setUp(6, recordedSizes());
  assert.equal([gauge.isFull, counts('wide')], [true, [-WAITING, -WAITING]]);
  run(3);
  assert.equal([counts('wide'), gauge.isFull, gauge.pendingBytes, posted], [[VALUES, VALUES], true, 0, []]);
});

test('a recorded index outlasts a new one, even a smaller one', () => {
  const { run, counts } = setUp(
    6.9,
    recordedSizes().filter(([name]) => name === 'wide'),
  );
  run(5);
  assert.equal([...counts('wide'), ...counts('narrow')], [VALUES, VALUES, -NO_ROOM, -NO_ROOM]);
});

test('a record that is too large, or names a removed index, holds no memory after the build', () => {
  const { gauge, run } = setUp(0, [
    ['narrow', 4 * MIB],
    ['removed', 4 * MIB],
  ]);
  assert.is(gauge.usedBytes, 8 * MIB);
  run(3);
  assert.is(Math.round(gauge.usedBytes / MIB), 2);
});

test('an index that has outgrown its record gives way like a new one', () => {
  const { run, counts, gauge } = setUp(7.5, [['wide', MIB / 8]]);
  assert.equal([run(5).wasFull, counts('wide'), Math.floor(gauge.usedBytes / MIB)], [false, [-NO_ROOM, -NO_ROOM], 7]);
});

test('a received snapshot keeps the memory of the indexes, and its build is logged', () => {
  const { gauge, workers, run, posted } = setUp(6);
  run(3);
  const { replica, onApplied } = workers[1];
  replica.install(replica.image());
  onApplied();
  assert.ok(gauge.isFull);
  run(3);
  assert.equal(
    posted.filter(({ kind }) => kind === 'info'),
    [{ kind: 'info', message: 'Shard 1 builds its indexes again, because it has received a snapshot.' }],
  );
});

test('an index slightly above the limit answers and refuses no write, until the state grows or shrinks', () => {
  for (const [laterMib, count, usedMib] of [
    [7, -NO_ROOM, 7],
    [5, VALUES, 7],
  ]) {
    const { gauge, run, counts, setStore } = setUp(6.2);
    assert.equal([run(3).wasFull, gauge.isFull, counts('wide')], [false, false, [VALUES, VALUES]]);
    assert.is(Math.round(gauge.usedBytes / MIB), 6);
    setStore(laterMib);
    run(3);
    assert.equal([...counts('wide'), ...counts('narrow')], [count, count, VALUES, VALUES]);
    assert.equal([gauge.isFull, gauge.pendingBytes, Math.round(gauge.usedBytes / MIB)], [false, 0, usedMib]);
  }
});

test("a state that grows to its limit keeps its indexes, unless another node's writes push it far beyond", () => {
  const { gauge, run, counts, setStore } = setUp(0);
  run(2);
  setStore(7.2);
  run(3);
  assert.equal([counts('wide'), gauge.isFull], [[VALUES, VALUES], true]);
  setStore(8);
  run(3);
  assert.equal([...counts('wide'), ...counts('narrow')], [-NO_ROOM, -NO_ROOM, VALUES, VALUES]);
});

test('an index that does not fit is dropped in every worker, and harms neither writes nor other indexes', () => {
  const { gauge, warnings, workers, run, counts, setStore } = setUp(7.5);
  const { wasFull, peakBytes } = run(5);
  assert.equal([wasFull, gauge.isFull, gauge.pendingBytes, (peakBytes / MIB).toFixed(1)], [false, false, 0, '9.0']);
  assert.equal([...counts('wide'), ...counts('narrow')], [-NO_ROOM, -NO_ROOM, VALUES, VALUES]);
  for (const { status } of workers)
    assert.equal([status().isFull, status().isAwaited, status().entries], [true, false, VALUES]);
  assert.is(run(100).steps, 0, 'an unchanged state is not tried again');
  setStore(6.2);
  const again = run(3);
  assert.equal([again.steps > 0, again.wasFull, again.wasAwaited, counts('wide')[0]], [true, false, false, -NO_ROOM]);
  setStore(5);
  run(3);
  assert.equal([...counts('wide'), ...workers.map(({ status }) => status().isFull)], [VALUES, VALUES, false, false]);
  assert.is(warnings.length, 1);
  assert.match(warnings[0], 'The index wide does not fit');
});

test('attempts become rarer, and one succeeds once fewer values have entries', () => {
  const { workers, run, counts } = setUp(7.5);
  run(2);
  const attempts = times(60, () => {
    workers[1].onApplied();
    return run(1).steps;
  });
  assert.is(attempts.filter((steps, i) => steps > 0 && attempts[i - 1] === 0).length, 3);
  for (const { replica } of workers) replica.fill('a', VALUES - 10, { value: -1 });
  run(60);
  assert.equal(counts('wide'), [10, 10]);
});

test('a build is awaited while it advances, and again after a snapshot', () => {
  const { ms, workers, run } = setUp(0);
  const [{ builder, replica, status, onApplied }] = workers;
  assert.ok(status().isAwaited);
  for (const phase of ['migrating', replica.applier.phase] as const) {
    builder.work();
    replica.applier.phase = phase;
    ms[0] += STALLED_MS;
    builder.work();
    builder.tick();
    assert.equal([status().isBuilding, status().isAwaited], [true, phase !== 'migrating']);
  }
  run(1);
  assert.not(status().isAwaited);
  replica.install(replica.image());
  onApplied();
  assert.equal([status().isAwaited, status().progress], [true, 0]);
});

test('a stopped group does not keep the indexes of the others from counting', () => {
  const { gauge, workers, run } = setUp(0);
  workers[1].group.isRunning = false;
  run(2);
  assert.equal([gauge.pendingBytes, Math.round(gauge.usedBytes / MIB), workers[1].status().isAwaited], [0, 1, false]);
});

test.run();
