/** Tests the arena of the kv machine: pages never move, and freed blocks are reused. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { ARENA_PAGE_BITS, ARENA_PAGE_MASK, ARENA_PAGE_WORDS, KvArena } from '../../../../src/machine/kv/arena.ts';
import { classWords, FINE_CLASSES } from '../../../../src/machine/kv/block.ts';

const test = suite('machine/kv/arena');

test('blocks do not overlap, cross a page or exceed the arena', async () => {
  await fc.assert(
    fc.property(fc.array(fc.tuple(fc.integer({ min: 4, max: 19 }), fc.boolean()), { maxLength: 60 }), (steps) => {
      const arena = new KvArena();
      const live = new Map<number, number>();
      for (const [sizeClass, isRelease] of steps) {
        const [oldest] = live;
        if (isRelease && oldest !== undefined) {
          arena.release(...oldest);
          live.delete(oldest[0]);
        }
        const block = arena.allocate(sizeClass);
        const size = 1 << sizeClass;
        assert.ok(block > 0 && block % 16 === 0);
        assert.is(block >>> ARENA_PAGE_BITS, (block + size - 1) >>> ARENA_PAGE_BITS);
        assert.ok((block & ARENA_PAGE_MASK) + size <= (arena.pages[block >>> ARENA_PAGE_BITS]?.length ?? 0));
        for (const [other, otherClass] of live)
          assert.ok(block + size <= other || other + (1 << otherClass) <= block, 'blocks overlap');
        live.set(block, sizeClass);
      }
    }),
    { numRuns: 200 },
  );
});

test('the rest of a page that a large block does not fit is used by smaller ones', () => {
  const arena = new KvArena();
  arena.allocate(4);
  const large = arena.allocate(ARENA_PAGE_BITS);
  assert.is(large, ARENA_PAGE_WORDS);
  const { end } = arena;
  for (let i = 0; i < 1000; i++) arena.allocate(4);
  for (const sizeClass of [18, 17, 16]) arena.allocate(sizeClass);
  assert.is(arena.end, end);
  assert.ok(arena.allocate(18) > ARENA_PAGE_WORDS);
});

test('pages do not move when the arena grows beyond the first', () => {
  const arena = new KvArena();
  for (let i = 0; i < 4; i++) arena.allocate(ARENA_PAGE_BITS);
  const pages = arena.pages.slice();
  for (let i = 0; i < 4; i++) arena.allocate(ARENA_PAGE_BITS);
  pages.forEach((page, i) => {
    assert.is(arena.pages[i], page);
  });
});

test('a merge follows no list, and links only a page that has room', () => {
  const arena = new KvArena();
  const blocks = Array.from({ length: ARENA_PAGE_WORDS / 2 }, () => arena.allocate(4));
  // Every other block is free, and only the last page has a larger gap.
  for (const [at, block] of blocks.entries()) if (at % 2 === 0 || at === blocks.length - 5) arena.release(block, 4);
  let touched = 0;
  const { read, link } = KvArena.prototype;
  arena.read = (address) => {
    touched += 1;
    return read.call(arena, address);
  };
  arena.link = (address, size, next) => {
    touched += 1;
    link.call(arena, address, size, next);
  };
  const { end } = arena;
  assert.is(arena.allocate(5), blocks[blocks.length - 6]);
  assert.ok(touched < blocks.length / 10, `${touched}`);
  for (let n = 0; n < blocks.length / 2 - 1; n++) arena.allocate(4);
  assert.is(arena.end, end, 'all other free blocks are still found');
});

test('merged blocks never overlap, and no memory is lost, also if the arena passes to another thread', () => {
  const prng = new Prng(1);
  const classes = Array.from({ length: FINE_CLASSES - 4 }, (_, at) => at + 4).filter(
    (one) => classWords(one) >= 16 && classWords(one) <= 4096,
  );
  let arena = new KvArena(true);
  const live: [block: number, sizeClass: number][] = [];
  let [words, most] = [0, 0];
  for (let round = 0; round < 40; round++) {
    const some = [prng.pick(classes), prng.pick(classes), prng.pick(classes)];
    while (words < 2 * ARENA_PAGE_WORDS) {
      const sizeClass = prng.pick(some);
      live.push([arena.allocate(sizeClass), sizeClass]);
      words += classWords(sizeClass);
    }
    live.sort(([one], [other]) => one - other);
    assert.ok(
      live.every(([block, sizeClass], at) => block + classWords(sizeClass) <= (live[at + 1]?.[0] ?? arena.end)),
    );
    if (round % 3 === 0) arena = new KvArena(true, structuredClone(arena.parts));
    for (const entry of live.splice(0)) {
      if (round % 4 !== 3 && prng.chance(0.3)) live.push(entry);
      else {
        arena.release(...entry);
        words -= classWords(entry[1]);
      }
    }
    most = arena.end;
  }
  // The last round has released everything. Only the first words of the arena and the ends of pages are unusable.
  for (let page = 1; page < Math.floor(most / ARENA_PAGE_WORDS); page++) arena.allocate(ARENA_PAGE_BITS - 1);
  assert.is(arena.end, most);
  assert.ok(most < 6 * ARENA_PAGE_WORDS, `${most / ARENA_PAGE_WORDS} pages`);
});

test('blocks of up to a page never overlap through merges and the ends of pages', () => {
  const prng = new Prng(2);
  const classes = Array.from({ length: FINE_CLASSES - 4 }, (_, at) => at + 4).filter(
    (one) =>
      classWords(one) === 16 || (classWords(one) >= ARENA_PAGE_WORDS / 16 && classWords(one) <= ARENA_PAGE_WORDS),
  );
  const arena = new KvArena();
  const live: [block: number, sizeClass: number][] = [];
  for (let step = 0; step < 3000; step++) {
    if (live.length > 0 && prng.chance(live.length / 160))
      arena.release(...live.splice(prng.range(0, live.length), 1)[0]);
    else {
      const sizeClass = prng.pick(classes);
      const block = arena.allocate(sizeClass);
      const end = block + classWords(sizeClass);
      assert.is(block >>> ARENA_PAGE_BITS, (end - 1) >>> ARENA_PAGE_BITS);
      assert.ok(live.every(([other, otherClass]) => end <= other || other + classWords(otherClass) <= block));
      live.push([block, sizeClass]);
    }
  }
  assert.ok(arena.pages.length > 16, 'the arena has several segments');
});

test.run();
