/**
 * Members of different releases compare the shards that they have built, so these results must never change. Release
 * 0.14, which merges in memory, gives the same ones.
 */
import { createHash } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { Purpose } from '../../../../src/resharding/build/kv-repartition.ts';
import { Repartition } from '../../../../src/resharding/build/repartition.ts';
import { buildAll, KINDS, NAMES, type Step, World } from '../../../support/changing-shards.ts';
import { MemoryScratch } from '../../../support/memory-scratch.ts';
import { finish } from '../../../support/shard-set.ts';

/** The old and the new count, the checksum, and a digest of all images, patches and edits with their chunking. */
const GOLDEN: readonly (readonly [number, number, number, string])[] = [
  [1, 4, 1451438844, 'e77676ab14b9c9eb0bcbe79f'],
  [2, 3, -1077501086, '59b38d3511785ba5121f0b4d'],
  [3, 1, -880800469, 'f566575eb9eec93355237c1c'],
  [4, 2, -155124053, '3f1fcbb636b04af8289be174'],
  [4, 6, 1246566184, '3a61f499dbc60b8244ec59f4'],
  [6, 5, -2052569160, 'f4b6d404fee9109e36295d19'],
];

function play(from: number, to: number) {
  const random = new Prng(10 * from + to);
  const pick = <Item>(items: readonly Item[]): Item => items[random.range(0, items.length)];
  const steps = (length: number): Step[] =>
    Array.from({ length }, () => ({
      ...{ kind: pick(KINDS), name: pick(NAMES), other: pick(NAMES) },
      ...{ n: random.range(2, 5), ms: random.range(1, 20_001) },
    }));
  const world = new World(from);
  return { world, ...world.play(steps(200), steps(60), [steps(60), steps(60)]) };
}

const test = suite('resharding/build: recorded results');

for (const [from, to, checksum, digest] of GOLDEN) {
  test(`${from} shards become the recorded ${to}, whatever the size of the buffers`, () => {
    const { world, bases, clocks } = play(from, to);
    const finals = world.shards.map((shard) => shard.image());
    for (const bufferBytes of [0, 2000, 2 ** 22]) {
      const hash = createHash('sha256');
      const note = (chunks: Iterable<Uint8Array>): void => {
        for (const chunk of chunks) hash.update(`${chunk.length};`).update(chunk);
      };
      const [final, early] = (['build', 'base'] satisfies Purpose[]).map(
        (purpose) =>
          new Repartition(
            { from, to, routesByTag: true },
            { kind: 'store' },
            new MemoryScratch(bufferBytes),
            crc32c,
            purpose,
          ),
      );
      note(buildAll(final, finals, to, clocks).flat());
      note(buildAll(early, bases, to, clocks).flat());
      for (const steps of [
        ...world.rounds.map((round) => () => early.catchUp(round)),
        () => early.update(world.lastChanges(), clocks),
      ]) {
        finish(steps());
        for (let shard = 0; shard < to; shard++) {
          const { changes, edits } = finish(early.patch(shard));
          note([changes]);
          note(edits);
        }
      }
      assert.equal([final.checksum, early.checksum, hash.digest('hex').slice(0, 24)], [checksum, checksum, digest]);
    }
  });
}

test.run();
