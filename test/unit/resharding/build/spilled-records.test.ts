/** What can go wrong with records that a resharding keeps in scratch files instead of memory. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keysOfShards } from '../../../../src/api/routing.ts';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { Repartition } from '../../../../src/resharding/build/repartition.ts';
import { applyEdits, decodeEdits } from '../../../../src/storage/snapshot/edits.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { buildAll, bytes, World, whole } from '../../../support/changing-shards.ts';
import { MemoryScratch } from '../../../support/memory-scratch.ts';
import { copyChunks, finish, lent } from '../../../support/shard-set.ts';

const test = suite('resharding/build: spilled records');
const KEY = bytes(keysOfShards({ shards: 2, byTag: true })[0]);
const isDamaged = ({ code, message }: { code: string; message: string }): boolean =>
  code === 'ERR_SYNOD_RESHARD' && /scratch file .* is damaged/.test(message);

/** Two old shards, of which the first has KEY. */
function worldOf(names: readonly string[] = []): World {
  const world = new World(2);
  for (const shard of world.shards) shard.atomic();
  world.shards[0].atomic(item.put(KEY, bytes('own')));
  for (const name of names) world.shards[world.indexOf(name)].atomic(item.put(bytes(name), bytes('value')));
  world.track();
  return world;
}

const numbered = (length: number, suffix = ''): string[] => Array.from({ length }, (_, n) => `${n}${suffix}`);
const imagesOf = (world: World): Uint8Array[][] => world.shards.map((shard) => shard.image());
const create = (to: number, scratch: MemoryScratch, purpose?: 'base' | 'check'): Repartition =>
  new Repartition({ from: 2, to, routesByTag: true }, { kind: 'store' }, scratch, crc32c, purpose);

function readAll(repartition: Repartition, world: World): Repartition {
  for (const [shard, image] of imagesOf(world).entries()) finish(repartition.read(shard, lent(image)));
  repartition.check({ replicas: 1 });
  return repartition;
}

/** Builds a base. The function that it returns completes it, and asserts that it equals a build of the final state. */
function buildAhead(world: World, to: number, scratch = new MemoryScratch(0)): () => void {
  const early = create(to, scratch, 'base');
  const bases = buildAll(early, imagesOf(world), to);
  return () => {
    for (const round of world.rounds) {
      finish(early.catchUp(round));
      for (const shard of bases.keys()) finish(early.patch(shard));
    }
    finish(early.update(world.lastChanges()));
    const edited = bases.map((base, shard) =>
      whole(applyEdits(base, decodeEdits(copyChunks(finish(early.patch(shard)).edits)))),
    );
    const final = create(to, new MemoryScratch());
    assert.equal(edited, buildAll(final, imagesOf(world), to).map(whole));
    assert.is(early.checksum, final.checksum);
  };
}

test('a key that another old shard writes and deletes again stays, is no stray, and can still be changed', () => {
  for (const to of [1, 3]) {
    for (const isChanged of [false, true]) {
      const world = worldOf();
      const complete = buildAhead(world, to);
      world.shards[1].atomic(item.put(KEY, bytes('stray')));
      world.shards[1].atomic(item.delete(KEY));
      world.endRound();
      if (isChanged) world.shards[0].atomic(item.put(KEY, bytes('changed')));
      complete();
    }
  }
});

test('a key that a merged shard writes too is refused, unless its own shard has deleted it', () => {
  const world = worldOf();
  const [refused, accepted] = [create(1, new MemoryScratch(), 'base'), buildAhead(world, 1)];
  buildAll(refused, imagesOf(world), 1);
  world.shards[1].atomic(item.put(KEY, bytes('stray')));
  finish(refused.update(world.lastChanges()));
  assert.throws(() => finish(refused.patch(0)), /exists in both shard 0 and shard 1/);
  world.shards[0].atomic(item.delete(KEY));
  accepted();
});

test('changes that omit the deletion of a key are noticed', () => {
  const world = worldOf();
  const complete = buildAhead(world, 3);
  world.shards[0].atomic(item.delete(KEY));
  world.track();
  assert.throws(complete, /must add up to its keys/);
});

test('the longest keys are found in an index whose nodes have room for one', () => {
  const names = numbered(40, 'x'.repeat(1022));
  const world = worldOf(names);
  const complete = buildAhead(world, 1);
  for (const name of names.filter((_, n) => n % 3 === 0))
    world.shards[world.indexOf(name)].atomic(item.delete(bytes(name)));
  complete();
});

test('damage to any byte of a file of records is refused, and so is a lost end', () => {
  const world = worldOf(numbered(3, 'a'));
  const damaging = (damage: (file: Buffer) => Buffer) => () => {
    const scratch = new MemoryScratch(0);
    const repartition = readAll(create(1, scratch), world);
    scratch.files.set('records-0', [damage(scratch.contents('records-0'))]);
    copyChunks(finish(repartition.image(0)));
  };
  let length = 0;
  damaging((file) => file.subarray(0, (length = file.length)))();
  for (let at = 0; at < length; at++)
    assert.throws(
      damaging((file) => file.fill(file[at] ^ 0x41, at, at + 1)),
      isDamaged,
    );
  assert.throws(
    damaging((file) => file.subarray(0, length / 2)),
    isDamaged,
  );
});

test('a damaged index is refused', () => {
  const [world, scratch] = [worldOf(numbered(20, 'a')), new MemoryScratch(0)];
  const complete = buildAhead(world, 1, scratch);
  scratch.contents('places').fill(0);
  world.shards[0].atomic(item.delete(KEY));
  assert.throws(complete, isDamaged);
});

test('the estimate of disk space is close to the peak, because each file of records ends with its shard', () => {
  const world = worldOf(numbered(2000, 'a'));
  for (const purpose of [undefined, 'base'] as const) {
    const scratch = new MemoryScratch(4000);
    const stored = (): number => scratch.files.keys().reduce((sum, name) => sum + scratch.contents(name).length, 0);
    const repartition = readAll(create(4, scratch, purpose), world);
    const [before, estimate] = [stored(), repartition.diskBytes];
    let [written, peak] = [0, 0];
    for (let shard = 0; shard < 4; shard++) {
      for (const { length } of finish(repartition.image(shard))) {
        written += length;
        peak = Math.max(peak, written + stored() - before);
      }
    }
    assert.ok(Math.abs(estimate - peak) < 0.1 * peak, `${estimate} against ${peak}`);
    assert.equal([...scratch.files.keys()], purpose === 'base' ? ['places'] : []);
  }
});

test('a check expects the disk space of the build that follows it', () => {
  const [world, scratch] = [worldOf(numbered(2000, 'a')), new MemoryScratch(4000)];
  const { diskBytes } = readAll(create(4, scratch), world);
  const needed = scratch.files.keys().reduce((sum, name) => sum + scratch.contents(name).length, diskBytes);
  const expected = readAll(create(4, new MemoryScratch(), 'check'), world).diskBytes;
  assert.ok(Math.abs(expected - needed) < 0.05 * needed, `${expected} against ${needed}`);
});

test('records that fit on the disk count toward neither limit, but those that expire do', () => {
  const check = (ttlMs: number, limits: object) => () => {
    const world = worldOf();
    for (const name of numbered(100, 'a'))
      world.shards[world.indexOf(name)].atomic(item.put(bytes(name), new Uint8Array(1000), ttlMs));
    const repartition = create(1, new MemoryScratch());
    for (const [shard, image] of imagesOf(world).entries()) finish(repartition.read(shard, lent(image)));
    repartition.check({ replicas: 2, ...limits });
    return repartition;
  };
  const restored = check(0, { coldBytesMax: Infinity })();
  assert.is(restored.warnOfCold(), undefined);
  assert.match(restored.warnOfCold(10_000) as string, /Without coldBytesMax, the new shard 0 .* more shards/);
  for (const limit of [{ shardBytes: 10_000 }, { storeBytesMax: 20_000 }]) {
    assert.throws(check(0, limit), /would hold/);
    assert.throws(check(0, { ...limit, coldBytesMax: 150_000 }), /would hold/);
    assert.not.throws(check(0, { ...limit, coldBytesMax: 250_000 }));
    assert.throws(check(60_000, { ...limit, coldBytesMax: 250_000 }), /would hold/);
  }
});

test('a check writes nothing, and a small build neither', () => {
  const world = worldOf(numbered(100, 'a'));
  const refusing = (bufferBytes: number) =>
    Object.assign(new MemoryScratch(bufferBytes), { append: () => assert.unreachable('a write') });
  const checked = readAll(create(3, refusing(0), 'check'), world);
  const built = create(3, refusing(2 ** 22), 'base');
  buildAll(built, imagesOf(world), 3);
  assert.is(checked.storeBytes, built.storeBytes);
});

test.run();
