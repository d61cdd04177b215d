/** The contracts of the structures in raw memory hold, and report damaged memory. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ARENA_PAGE_MASK, KvArena } from '../../../../src/machine/kv/arena.ts';
import { CLASS_MASK, classWords } from '../../../../src/machine/kv/block.ts';
import { FreeExtents } from '../../../../src/machine/kv/free-extents.ts';
import { createMarks, FreeMap } from '../../../../src/machine/kv/free-map.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { PARKED_TIMER } from '../../../../src/wire/kv/layout.ts';
import { dueKey, parkedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { PHASE_UNPACKING } from '../../../../src/wire/kv/restore-format.ts';
import { beginRestore, restoreOf } from '../../../support/loaded-restore.ts';
import { addId } from '../../../support/logged-ids.ts';
import { TestShard } from '../../../support/shard-set.ts';

const test = suite('machine/kv: structure');
const bytes = (text: string): Uint8Array => Buffer.from(text);

/** Returns a machine with three ids of a partition, and their addresses in the order of their list. */
function withIds(): { machine: KvMachine; blocks: number[] } {
  const machine = new KvMachine();
  for (const id of [1, 2, 3]) addId(machine, id, '{a}', id, 100);
  const blocks = [0];
  while (blocks.length <= 3) blocks.push(machine.records.store.ids.after(blocks.at(-1) as number, Infinity));
  return { machine, blocks: blocks.slice(1) };
}

test('W21: an id that would be out of order in its list is reported', () => {
  const { machine, blocks } = withIds();
  const { store } = machine.records;
  // The list's link to the record before the first one lies four words before the end of the block.
  const [page, start] = [store.page(blocks[0]), blocks[0] & ARENA_PAGE_MASK];
  page[start + classWords(page[start] & CLASS_MASK) - 4] = blocks[1];
  assert.throws(() => addId(machine, 4, '{a}', 4, 100), /W21/);
});

test('W22: a freed id to which the table still leads is reported', () => {
  const { machine, blocks } = withIds();
  const { ids } = machine.records.store;
  ids.remove(blocks[0]);
  const { table } = ids.slots;
  ids.slots.link(table[table.findIndex((word, at) => at % 2 === 1 && word === blocks[1]) - 1], blocks[1]);
  assert.throws(() => ids.remove(blocks[1]), /W22/);
});

test('W23: a block that is freed twice is reported', () => {
  const arena = new KvArena();
  const block = arena.allocate(5);
  arena.release(block, 5);
  assert.is(arena.allocate(5), block);
  arena.release(block, 5);
  assert.throws(() => arena.release(block + 16, 4), /W23/);
});

test('W24: loose memory that has been used is reported before it becomes an extent', () => {
  const linked: number[][] = [];
  const extents = new FreeExtents({ read: () => 0, link: (address, size) => linked.push([address, size]) });
  const map = new FreeMap(10);
  map.addSegment(createMarks(1024, false), true);
  for (const address of [96, 128]) map.set(address, 32, true);
  map.loosen(1);
  assert.ok(map.link(64, extents));
  assert.equal(linked, [[96, 64]]);
  map.loosen(1);
  map.set(128, 16, false);
  assert.throws(() => map.link(64, extents), /W24/);
});

test('W25: a due timer holds a value and an earlier timer, but neither a later timer nor another key', () => {
  const shard = new TestShard();
  shard.call('apply', encodeUpgrade(4));
  const { order, store } = shard.machine.records;
  order.hasTimers = order.hasValues = true;
  const due = (timeMs: number): Uint8Array => dueKey(timeMs, bytes('a'), bytes('bell'));
  // They are in the order of the store.
  const keys = [bytes('other'), bytes('{a}value'), ...[4, 5, 6].map((ms) => parkedKey(PARKED_TIMER, due(ms)))];
  shard.atomic(...keys.map((key) => item.put(key, bytes(''), 100)));
  store.keys.first();
  const blocks = keys.map(() => [store.keys.block, store.keys.next()][0] as number);
  const held = (followsHeld: boolean): boolean[] => blocks.map((block) => order.holds(block, followsHeld));
  assert.equal(held(false), [false, false, false, false, false]);
  shard.atomic(item.put(due(2), bytes('')), item.put(due(5), bytes('')));
  assert.equal(held(false), [false, true, true, false, false]);
  assert.equal(held(true), [false, true, true, true, true]);
});

function withPieces(): KvMachine {
  const machine = new KvMachine();
  for (const body of beginRestore(machine, [200, 200])) machine.direct.restores.load(restoreOf(machine), body, 1);
  return machine;
}

test('W26: a restore that miscounts its pieces is reported', () => {
  const machine = withPieces();
  assert.is(restoreOf(machine).pieces, 2);
  assert.throws(() => machine.direct.restores.discard({ ...restoreOf(machine), pieces: 1 }), /W26/);
});

test('W27: a restore that would end with pieces left is reported', () => {
  const machine = withPieces();
  Object.assign(restoreOf(machine), { phase: PHASE_UNPACKING, pieces: 0 });
  assert.throws(() => machine.direct.restores.advance(1), /W27/);
});

test.run();
