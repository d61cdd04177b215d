import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { HostedStore } from '../../../../src/machine/hosted-machine.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { StoreMeter } from '../../../../src/replica/status/store-meter.ts';
import { REUSES_ALWAYS, REUSES_FOR_KEYS } from '../../../../src/rings/layout.ts';
import { MemoryGauge } from '../../../../src/rings/memory-gauge.ts';
import { createStatusBlock, StatusReader } from '../../../../src/rings/status-block.ts';

const MIB = 2 ** 20;

function make(gauge = new MemoryGauge(new SharedArrayBuffer(128)), block = createStatusBlock(), takesSnapshots = true) {
  let bytes = 0;
  let slot = 0;
  const meter = new StoreMeter(
    machineWith({ storeBytes: () => bytes, storeKeys: () => 7 }),
    block,
    gauge,
    takesSnapshots,
  );
  /** Measures a store of this many MiB for some ticks, and returns whether a snapshot became due. */
  const hold = (mebibytes: number, ticks: number): boolean => {
    bytes = mebibytes * MIB;
    meter.measure(++slot);
    return Array.from({ length: ticks }, () => meter.tick()).includes(true);
  };
  const resize = (mebibytes: number): boolean => hold(mebibytes, 50);
  return { gauge, block, hold, resize, status: new StatusReader(block) };
}

const machineWith = (counters: Partial<HostedStore>) =>
  Object.assign(new KvMachine(), { storeHeldBytes: () => 0 }, counters);

const test = suite('replica/status/store-meter');

test('the gauge sums the groups, and a restarted worker is not counted twice', () => {
  const { gauge, block, resize, status } = make();
  resize(5000);
  make(gauge).resize(3);
  assert.equal([gauge.usedBytes / MIB, status.storeBytes / MIB, status.keys], [5003, 5000, 7]);
  make(gauge, block).resize(0);
  assert.is(gauge.usedBytes / MIB, 3);
});

test('a snapshot is wanted each time that the store halves, unless little is freed', () => {
  const { resize, status } = make();
  assert.equal([6, 2.5, 100, 51].map(resize), [false, false, false, false]);
  assert.not(status.isShrunk);
  assert.equal([50, 30, 25, 0, 3, 0].map(resize), [true, false, true, true, false, false]);
  assert.ok(status.isShrunk);
  assert.equal([100, 0].map(make(undefined, undefined, false).resize), [false, false]);
});

test('the snapshot waits until a mass deletion has ended', () => {
  const { hold } = make();
  for (const mebibytes of [100, 50, 45, 40, 35, 30]) assert.not(hold(mebibytes, 20));
  assert.equal([hold(29.5, 20), hold(29, 100)], [true, false]);
});

/** A store whose figures the test sets, in MiB, under a limit of 100 MiB with 2 MiB for a shard's buffers. */
function scripted(machine = {}, resident = () => 400 * MIB) {
  const gauge = new MemoryGauge(new SharedArrayBuffer(128), resident);
  gauge.setBudget(400 * MIB, 2 * MIB);
  gauge.setLimit(100 * MIB);
  const block = createStatusBlock();
  let now = [0, 0, 0];
  const store = { storeBytes: () => now[0], storeHeldBytes: () => now[1], storeHistoryBytes: () => now[2] };
  const meter = new StoreMeter({ ...machineWith(store), ...machine }, block, gauge, true);
  /** Returns whether the store may reuse freed memory. */
  const set = (live: number, held: number, history = 0): boolean => {
    now = [live * MIB, held * MIB, history * MIB];
    meter.measure(1);
    return status.reuses === REUSES_ALWAYS;
  };
  const status = new StatusReader(block);
  return { gauge, set, status, wantsSnapshot: () => Array.from({ length: 50 }, () => meter.tick()).includes(true) };
}

test('free blocks that a store could not reuse count against the limit, until more has been deleted', () => {
  const { gauge, set, wantsSnapshot } = scripted();
  assert.equal([set(100, 100), set(60, 100), set(70, 100), gauge.isSpent], [false, true, true, false]);
  assert.equal([wantsSnapshot(), set(90, 120), gauge.isSpent, wantsSnapshot()], [false, false, true, true]);
  assert.equal([set(85, 120), set(70, 120), wantsSnapshot()], [false, true, false]);
});

test('a plain state cannot grow into the free blocks of the store beside it', () => {
  const { set, status } = scripted({ user: { plainState: {} } });
  assert.equal([set(100, 100), set(0, 100), status.reuses], [false, false, REUSES_FOR_KEYS]);
});

test('a store that is loaded from a snapshot keeps the right to its former size', () => {
  const { set } = scripted();
  assert.equal([set(100, 100), set(10, 10), set(20, 20), set(101, 101)], [false, true, true, false]);
});

test('buffers do not fill the state while the process has room', () => {
  let resident = 0;
  const { gauge, set } = scripted({}, () => resident * MIB);
  set(10, 10, 118);
  const at = (mebibytes: number) => {
    resident = mebibytes;
    return [gauge.usedBytes / MIB, gauge.bufferBytes / MIB, gauge.isFull, gauge.isSpent];
  };
  assert.equal(at(300), [10, 0, false, false]);
  assert.equal(at(320), [70, 60, false, false]);
  assert.equal(at(340), [97.5, 87.5, false, false], 'they leave an eighth of the limit');
  set(13, 13, 118);
  assert.ok(gauge.isFull);
});

test("a shard's buffers count as state where they exceed what is set aside for them", () => {
  const { gauge, set } = scripted();
  const use = (history: number) => {
    set(10, 10, history);
    return [gauge.usedBytes / MIB, gauge.bufferBytes / MIB];
  };
  assert.equal([0.5, 1, 4, 0].flatMap(use), [10, 0, 11, 1, 16, 6, 10, 0]);
});

test.run();
