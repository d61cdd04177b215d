/** A build from earlier snapshots, plus the changes since then, must equal a build of the final state. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../src/base/crc32c.ts';
import { applyChanges } from '../../src/machine/kv/image.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { storeChunks, withoutKeys } from '../../src/replica/apply/preloaded-store.ts';
import { Repartition } from '../../src/resharding/build/repartition.ts';
import { type Clocks, EXACT_RECORDS_MAX, LATE_MS_MAX } from '../../src/resharding/build/time-shift.ts';
import { applyEdits, decodeEdits } from '../../src/storage/snapshot/edits.ts';
import { readInspection } from '../../src/wire/kv/decode.ts';
import { item } from '../../src/wire/kv/encode.ts';
import { buildAll, bytes, KINDS, NAMES, NOTHING, Shard, TAGS, World, whole } from '../support/changing-shards.ts';
import { effort } from '../support/effort.ts';
import { MemoryScratch } from '../support/memory-scratch.ts';
import { copyChunks, finish, lent, TestShard } from '../support/shard-set.ts';

const HOUR_MS = 3_600_000;

const name = fc.constantFrom(...NAMES);
const step = fc.record({
  kind: fc.constantFrom(...KINDS),
  name,
  other: name,
  n: fc.integer({ min: 2, max: 4 }),
  ms: fc.integer({ min: 1, max: 20_000 }),
});

/** Asserts the property. Returns the new images, and the size of their patches. */
function compare(
  world: World,
  bases: Uint8Array[][],
  to: number,
  planned?: Clocks,
  agreed?: Clocks,
  bufferBytes?: number,
) {
  const build = (old: Uint8Array[][], purpose: 'base' | 'build', clocks?: Clocks) => {
    const repartition = new Repartition(
      { from: old.length, to, routesByTag: true },
      { kind: 'store' },
      new MemoryScratch(bufferBytes),
      crc32c,
      purpose,
    );
    return { repartition, images: buildAll(repartition, old, to, clocks) };
  };
  const early = build(bases, 'base', planned);
  const final = build(
    world.shards.map((shard) => shard.image()),
    'build',
    agreed,
  );
  const earlier = world.rounds.map((records) => {
    finish(early.repartition.catchUp(records));
    return early.images.map((_, shard) => finish(early.repartition.patch(shard)).changes);
  });
  finish(early.repartition.update(world.lastChanges(), agreed));
  let patchBytes = 0;
  for (const [shard, base] of early.images.entries()) {
    const { edits, changes } = finish(early.repartition.patch(shard));
    patchBytes += changes.length;
    const edited = copyChunks(applyEdits(lent(base), decodeEdits(copyChunks(edits))));
    assert.ok(whole(edited).equals(whole(final.images[shard])), 'the edited image');
    const [restored, expected] = [new KvMachine(), whole(storeChunks(final.images[shard]))];
    finish(restored.restore(storeChunks(edited)));
    assert.ok(whole(restored.snapshot()).equals(expected), 'a store that is restored from it');
    const [adopting, loaded] = [new KvMachine(), new KvMachine()];
    finish(loaded.restore(storeChunks(base)));
    const { store } = loaded.records;
    for (const patch of [...earlier.map((round) => round[shard]), changes]) assert.ok(applyChanges(store, patch));
    adopting.adoptAtRestore(structuredClone(store.parts));
    finish(adopting.restore(storeChunks(withoutKeys(edited))));
    assert.ok(whole(adopting.snapshot()).equals(expected), 'the store that was loaded early');
    assert.is(adopting.dueMs(), restored.dueMs());
    for (const tag of TAGS) {
      for (const { records } of [adopting, restored]) records.store.ids.removePartition(bytes(tag), Infinity, 1);
      assert.ok(whole(adopting.snapshot()).equals(whole(restored.snapshot())), 'the ids of its partitions');
    }
  }
  assert.is(early.repartition.checksum, final.repartition.checksum);
  return { images: final.images, patchBytes };
}

const test = suite('property: resharding with changes');

test('a build plus its changes equals a build of the final state', async () => {
  const count = fc.integer({ min: 1, max: 6 });
  const steps = fc.array(step, { maxLength: 50, size: 'max' });
  const rounds = fc.array(steps, { maxLength: 4 });
  const buffer = fc.constantFrom(0, 600, 2 ** 22);
  await fc.assert(
    fc.property(
      count,
      count,
      steps,
      steps,
      rounds,
      fc.boolean(),
      buffer,
      (from, to, before, after, later, isPlanned, bufferBytes) => {
        const world = new World(from);
        const { bases, clocks } = world.play(before, after, later);
        compare(world, bases, to, isPlanned ? clocks : undefined, clocks, bufferBytes);
      },
    ),
    { numRuns: effort(30, 300) },
  );
});

test('many expiries and earlier rounds stay out of the last patch unless the clocks drift, and none comes early or much later', () => {
  for (const driftMs of [300, 6000]) {
    const world = new World(2);
    const put = (key: string, ttlMs: number): void =>
      world.shards[world.indexOf(key)].atomic(item.put(bytes(key), NOTHING, ttlMs));
    for (let n = 0; n <= EXACT_RECORDS_MAX; n++) put(`key-${n}`, HOUR_MS);
    const [soon, late] = [...'abcdefgh'].filter((key) => world.indexOf(key) === 0);
    put(soon, 12_000);
    put(late, HOUR_MS);
    const clocks = world.track();
    const bases = world.shards.map((shard) => shard.image());
    for (let n = 0; n < 100; n++) put(`moved-in-a-round-${n}`, HOUR_MS);
    world.endRound();
    world.wait(10_000);
    world.shards[1].logTimeMs += driftMs;
    const { images, patchBytes } = compare(world, bases, 1, clocks, clocks);
    assert.is(patchBytes < 100, driftMs === 300);
    const next = Object.assign(new TestShard(), { logTimeMs: world.shards[1].logTimeMs });
    finish(next.machine.restore(storeChunks(images[0])));
    const remainingMs = (key: string): number =>
      readInspection(next.atomic(item.inspect(bytes(key))).results[0]).remainingMs;
    assert.is(remainingMs(soon), 2000);
    const lateMs = remainingMs(late) - (HOUR_MS - 10_000);
    assert.ok(lateMs >= 0 && lateMs <= LATE_MS_MAX, `${lateMs}`);
  }
});

test('the changes are unknown after a restore, and once their keys outgrow their memory', () => {
  const shard = new Shard();
  shard.machine.trackChanges(500);
  for (let n = 0; n < 10; n++) shard.atomic(item.put(bytes('same'), NOTHING));
  assert.ok(shard.machine.changes());
  for (let n = 0; n < 10; n++) shard.atomic(item.put(bytes(`key-${n}`), NOTHING));
  const { machine } = shard;
  assert.is(machine.changes(), undefined);
  machine.trackChanges(500);
  finish(machine.restore(copyChunks(machine.snapshot())));
  assert.is(machine.changes(), undefined);
});

test.run();
