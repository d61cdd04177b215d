/** The structures in the store's raw memory follow simple models, and keep their contracts. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES } from '../../src/base/rules.ts';
import { FreeExtents } from '../../src/machine/kv/free-extents.ts';
import { createMarks, FreeMap } from '../../src/machine/kv/free-map.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { calendar, encodeUpgrade, item } from '../../src/wire/kv/encode.ts';
import { PARKED_TIMER } from '../../src/wire/kv/layout.ts';
import { dueKey, leaseKey, parkedKey } from '../../src/wire/kv/reserved-keys.ts';
import { LOADING_KEPT_MS } from '../../src/wire/kv/restore-format.ts';
import { effort } from '../support/effort.ts';
import { beginRestore, restoreOf } from '../support/loaded-restore.ts';
import { addId, hasId } from '../support/logged-ids.ts';
import { copyChunks, finish, TestShard } from '../support/shard-set.ts';

const test = suite("property: the store's structure");
const RUNS = { numRuns: effort(100, 2000) };
const bytes = (text: string): Uint8Array => Buffer.from(text);

function newShard(): TestShard {
  const shard = new TestShard();
  shard.call('apply', encodeUpgrade(4));
  return shard;
}

test('W21, W22: the log of ids has exactly the unexpired ids that no drop has freed', async () => {
  const step = fc.record({
    kind: fc.constantFrom('add', 'add', 'add', 'add', 'wait', 'drop', 'restore'),
    tag: fc.constantFrom('', '{a}', '{b}'),
    ms: fc.constantFrom(1, 16, 17, 19, 100),
  });
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const machine = new KvMachine();
      const added: { tag: string; id: number; endMs: number }[] = [];
      let nowMs = 1;
      for (const [id, { kind, tag, ms }] of steps.entries()) {
        if (kind === 'add') {
          addId(machine, id, tag, nowMs, ms);
          added.push({ tag, id, endMs: nowMs + ms });
        } else if (kind === 'wait') machine.elapse((nowMs += ms));
        else if (kind === 'restore') finish(machine.restore(copyChunks(machine.snapshot())));
        else if (tag !== '') {
          machine.records.store.ids.removePartition(bytes(tag), Infinity, Infinity);
          for (const one of added) if (one.tag === tag) one.endMs = 0;
        }
        for (const one of added) assert.is(hasId(machine, one.id, one.tag, nowMs), one.endMs > nowMs);
      }
      machine.elapse(nowMs + 100);
      assert.is(machine.storeKeys(), 0);
    }),
    RUNS,
  );
});

test('W23, W24: the extents of a merge are exactly the longest runs of free blocks', async () => {
  const block = fc.record({ size: fc.constantFrom(16, 20, 28, 128, 160), flips: fc.nat(3) });
  await fc.assert(
    fc.property(fc.array(block, { maxLength: 24, size: 'max' }), (blocks) => {
      const map = new FreeMap(12);
      map.addSegment(createMarks(1 << 12, false), true);
      const expected: number[][] = [];
      let address = 16;
      for (const { size, flips } of blocks) {
        for (let flip = 0; flip < flips; flip++) map.set(address, size, flip % 2 === 0);
        const last = expected.at(-1);
        if (flips % 2 === 1 && last !== undefined && last[0] + last[1] === address) last[1] += size;
        else if (flips % 2 === 1) expected.push([address, size]);
        address += size;
      }
      const linked: number[][] = [];
      map.loosen(1);
      map.link(16, new FreeExtents({ read: () => 0, link: (at, size) => linked.push([at, size]) }));
      assert.equal(linked, expected);
    }),
    RUNS,
  );
});

test('W25: timers that end together fall due up to the first that would overtake a due one', async () => {
  await fc.assert(
    fc.property(fc.uniqueArray(fc.nat(40), { maxLength: 8 }), (times) => {
      const shard = newShard();
      const { order, store } = shard.machine.records;
      order.hasTimers = true;
      // The timers end in the order of `times`, which is not that of their due keys.
      for (const [at, ms] of times.entries())
        shard.atomic(item.put(parkedKey(PARKED_TIMER, dueKey(ms, bytes('a'), bytes(''))), bytes(''), 1 + at));
      shard.machine.elapse(100);
      const first = times.findIndex((ms, at) => ms < times[at - 1]);
      assert.equal([store.count, store.bound.count], [times.length, first < 0 ? 0 : times.length - first]);
    }),
    RUNS,
  );
});

test('W26, W27: a restore leaves all its values or none, however often and in whatever order its pieces arrive', async () => {
  const sizes = fc.array(fc.nat(700), { minLength: 1, maxLength: 12 });
  await fc.assert(
    fc.property(sizes, fc.array(fc.nat()), fc.constantFrom('switch', 'cancel', 'silence'), (values, early, end) => {
      const { machine } = newShard();
      const { restores } = machine.direct;
      const bodies = beginRestore(machine, values);
      for (const body of [...early.map((n) => bodies[n % bodies.length]), ...bodies])
        restores.load(restoreOf(machine), body, 1);
      if (end === 'switch') assert.equal([...restores.switchTo(restoreOf(machine), 1, 1, LATEST_RULES)], []);
      if (end === 'cancel') restores.discard(restoreOf(machine));
      for (let step = 0; step < 2; step++) restores.advance(1 + LOADING_KEPT_MS);
      assert.equal([restores.count, machine.storeKeys()], [0, end === 'switch' ? values.length : 0]);
    }),
    RUNS,
  );
});

test('a key is due exactly from the time that dueMs gives', async () => {
  const ms = fc.integer({ min: 20, max: 40 });
  const key = fc.tuple(fc.constantFrom('ttl', 'lease', 'date'), ms);
  await fc.assert(
    fc.property(fc.array(key, { maxLength: 4 }), fc.nat(10), fc.nat(30), (keys, downMs, offsetMs) => {
      const shard = newShard();
      const { records } = shard.machine;
      for (const [n, [kind, endMs]] of keys.entries()) {
        const put = (ttl: number) => item.put(bytes(`${n}`), bytes(''), ttl);
        if (kind === 'lease') shard.atomic(item.put(leaseKey(2 + n), bytes(''), endMs), put(-2 - n));
        else shard.atomic(put(kind === 'ttl' ? endMs : calendar(endMs)));
      }
      records.store.countDowntime(downMs);
      records.calendarOffset = offsetMs;
      for (let nowMs = 0; nowMs <= 41; nowMs++) assert.is(records.isDue(nowMs), records.dueMs() <= nowMs);
    }),
    RUNS,
  );
});

test.run();
