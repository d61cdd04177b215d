import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SWEPT_PER_STEP } from '../../../../src/machine/kv/dropped-partitions.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { EXPIRIES_MAX } from '../../../../src/wire/kv/layout.ts';
import { asOrdinaryKey } from '../../../../src/wire/kv/logged-ids.ts';
import { reservedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { RESERVED_LOGGED_ID, RESERVED_PARTITION_ID } from '../../../../src/wire/kv/reserved-kinds.ts';
import { addId, hasId } from '../../../support/logged-ids.ts';
import { copyChunks, finish, ShardSet } from '../../../support/shard-set.ts';

const test = suite('machine/kv/id-log');

const DAY_MS = 86_400_000;
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const range = (length: number): number[] => Array.from({ length }, (_, n) => n);
const imageOf = (machine: KvMachine): Buffer => Buffer.concat(copyChunks(machine.snapshot()));
const newShard = () => new ShardSet(1, 4).shards[0];

function restored(chunks: Iterable<Uint8Array>): KvMachine {
  const machine = new KvMachine();
  finish(machine.restore(copyChunks(chunks)));
  machine.records.drops.rebuild();
  return machine;
}

/** Returns the number of steps that the drop takes. */
function drop({ records: { drops } }: KvMachine, tag: string): number {
  let steps = 1;
  for (drops.begin(bytes(tag)); drops.count > 0; steps++) drops.sweep();
  return steps;
}

test('an id ends at its time, and a long-lived one keeps no other from being freed', () => {
  const { machine } = newShard();
  const empty = machine.storeBytes();
  const times = [2 ** 52, DAY_MS, 1500, 1024, 1];
  for (const [id, keptMs] of times.entries()) addId(machine, id, '', 10, keptMs);
  for (const [id, keptMs] of [...times.entries()].reverse()) {
    assert.is(machine.dueMs(), 10 + keptMs);
    machine.elapse(9 + keptMs);
    assert.equal([hasId(machine, id, '', 9 + keptMs), hasId(machine, id, '', 10 + keptMs)], [true, false]);
    machine.elapse(10 + keptMs);
    assert.is(machine.storeKeys(), id);
  }
  assert.equal([machine.dueMs(), machine.storeBytes()], [Infinity, empty]);
});

test('a batch frees a bounded number of ids, and new ones reuse their memory', () => {
  const { machine } = newShard();
  for (const id of range(3 * EXPIRIES_MAX)) addId(machine, id, '', 0, 100);
  const held = machine.storeHeldBytes();
  machine.elapse(100);
  assert.is(machine.storeKeys(), 2 * EXPIRIES_MAX);
  for (const id of range(3 * EXPIRIES_MAX)) addId(machine, id, '', 100, 100);
  assert.equal([machine.storeKeys(), machine.storeHeldBytes()], [3 * EXPIRIES_MAX, held]);
});

test('ids count as memory and as records, and a restore takes no more memory for them', () => {
  const shard = newShard();
  const { machine } = shard;
  const empty = machine.storeBytes();
  addId(machine, -1, '{a}', 0, DAY_MS);
  assert.ok(machine.storeBytes() - empty < 1024);
  for (const id of range(10_000)) addId(machine, id, '', 0, DAY_MS);
  assert.ok(machine.storeBytes() - empty > 10_000 * 80);
  for (const n of range(7000)) shard.atomic(item.put(Uint8Array.of(...reservedKey(0x71, 0), n >> 8, n), bytes('job')));
  assert.is(machine.storeKeys() - machine.storeRecords(), 7000);
  const copy = restored(machine.snapshot());
  assert.is(copy.storeBytes(), machine.storeBytes());
  assert.ok(range(10_000).every((id) => hasId(copy, id, '', 0)));
});

test('a snapshot shows its moment while ids expire, are dropped and arrive', () => {
  for (const readBefore of [0, 3, 6]) {
    const shard = newShard();
    const { machine } = shard;
    shard.atomic(item.put(bytes('before'), bytes('1')), item.put(reservedKey(0x71, 4), bytes('after')));
    for (const id of range(6000)) addId(machine, id, ['', '{a}', '{b}'][id % 3], id >> 3, id % 2 ? 1000 : DAY_MS);
    const expected = imageOf(machine);
    const chunks: Uint8Array[] = [];
    let logTimeMs = 1000;
    for (const chunk of machine.snapshot()) {
      if (chunks.push(chunk.slice()) <= readBefore) continue;
      machine.elapse((logTimeMs += 200));
      for (const keptMs of [5, 1000, DAY_MS]) addId(machine, logTimeMs + keptMs, '{a}', logTimeMs, keptMs);
      drop(machine, '{b}');
    }
    assert.ok(Buffer.concat(chunks).equals(expected));
    assert.is(machine.snapshotBytesKept(), 0);
  }
});

test('a drop hides its ids at once, takes steps by their number, and goes on after a restore', () => {
  const { machine } = newShard();
  for (const id of range(2 * SWEPT_PER_STEP + 10)) {
    addId(machine, id, '{large}', 0, id % 2 ? 1000 : DAY_MS);
    addId(machine, id, id < 5 ? '{small}' : '', 0, DAY_MS);
  }
  assert.equal([drop(machine, '{small}'), drop(machine, '{none}')], [1, 1]);
  assert.equal([hasId(machine, 4, '{small}', 0), hasId(machine, 4, '{large}', 0)], [false, true]);
  machine.records.drops.begin(bytes('{large}'));
  const last = 2 * SWEPT_PER_STEP;
  assert.not(hasId(machine, last, '{large}', 0));
  addId(machine, last, '{large}', 0, DAY_MS);
  const copy = restored(machine.snapshot());
  for (const one of [machine, copy]) {
    assert.equal([hasId(one, last, '{large}', 0), hasId(one, last - 2, '{large}', 0)], [true, false]);
    one.records.drops.sweep();
    assert.is(one.records.drops.count, 1);
    one.records.drops.sweep();
    assert.equal([one.records.drops.count, one.storeKeys(), hasId(one, last, '{large}', 0)], [0, last + 6, true]);
  }
  assert.ok(imageOf(copy).equals(imageOf(machine)));
});

test("resharding moves a partition's ids with it, copies those without a route, and keeps their time", () => {
  let shards = new ShardSet(3, 4);
  const tags = range(12).map((n) => `{tenant-${n}}`);
  for (const [index, shard] of shards.shards.entries()) {
    shard.logTimeMs = 7000 * index;
    addId(shard.machine, index, '', shard.logTimeMs, 500);
  }
  for (const tag of tags) addId(shards.of(tag).machine, 7, tag, shards.of(tag).logTimeMs, 500);
  for (const to of [4, 2, 5]) {
    shards = shards.reshard(to);
    assert.is(
      shards.shards.reduce((sum, { machine }) => sum + machine.storeKeys(), 0),
      tags.length + 3 * to,
    );
    for (const tag of tags) {
      const { machine, logTimeMs } = shards.of(tag);
      assert.equal([hasId(machine, 7, tag, logTimeMs + 499), hasId(machine, 7, tag, logTimeMs + 500)], [true, false]);
      assert.ok(range(3).every((id) => hasId(machine, id, '', logTimeMs + 499)));
    }
  }
  for (const tag of tags) drop(shards.of(tag).machine, tag);
  assert.ok(shards.shards.every(({ machine }) => machine.storeKeys() === 3));
});

test('the key of a logged id converts to that of an ordinary one', () => {
  const id = range(16);
  const logged = (tag: string) => Uint8Array.of(...reservedKey(RESERVED_LOGGED_ID, 8), ...id, ...bytes(tag));
  assert.equal(asOrdinaryKey(logged('')), Uint8Array.of(...reservedKey(0, 0), ...id));
  assert.equal(
    asOrdinaryKey(logged('{a}')),
    Uint8Array.of(...reservedKey(RESERVED_PARTITION_ID, 0), ...bytes('{a}'), ...id),
  );
  assert.equal(asOrdinaryKey(logged('').fill(0x61, 0, 1)), logged('').fill(0x61, 0, 1));
});

test.run();
