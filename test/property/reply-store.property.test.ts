import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SESSION_INFLIGHT_MAX } from '../../src/base/limits.ts';
import { ReplyStore } from '../../src/replica/apply/reply-store.ts';
import { REPLY_EVICTED, REPLY_HEADER_BYTES } from '../../src/rings/layout.ts';
import { effort } from '../support/effort.ts';

const SOURCE_BYTES = 1 << 16;
const TARGET_BYTES = 1 << 20;

/** What the store must remember: number, length and first word of each reply. */
class Model {
  store = new ReplyStore();
  /** A store that gets the same replies but is never restored. Its eviction must not differ (S18). */
  readonly #twin = new ReplyStore();
  readonly lengths: number[] = [0];
  readonly #source = new Int32Array(SOURCE_BYTES / 4);
  readonly #target = new Uint8Array(TARGET_BYTES);
  readonly #words = new Int32Array(this.#target.buffer);
  #next = 1;

  constructor() {
    this.store.reset();
    this.#twin.reset();
  }

  append(length: number): void {
    const number = this.lengths.push(length) - 1;
    this.#source.fill(number, 0, (length + 3) >> 2);
    this.store.append(this.#source, length, 0);
    this.#twin.append(this.#source, length, 0);
  }

  /** Reads the next run from `#next` on and compares it. */
  read(bytesMax: number): void {
    const last = this.lengths.length - 1;
    if (this.#next > last) return;
    const bytes = this.store.measure(this.#next, bytesMax);
    const count = this.store.copy(this.#next, this.#target, this.#words, 0, bytes);
    assert.ok(count > 0, `an empty run at ${this.#next} of ${last}`);
    let word = 0;
    for (let i = 0; i < count; i++) word = this.#compare(this.#next + i, word);
    assert.is(word * 4, bytes);
    this.#next += count;
  }

  #compare(number: number, word: number): number {
    const size = this.#words[word];
    const isEvicted = this.#words[word + 1] === REPLY_EVICTED;
    assert.ok(!isEvicted || number <= this.lengths.length - 1, 'evicted replies are old ones');
    if (!isEvicted) {
      const length = this.lengths[number];
      assert.is(size, REPLY_HEADER_BYTES + length, `size of reply ${number}`);
      if (length >= 4) assert.is(this.#words[word + 2], number, `bytes of reply ${number}`);
    }
    return word + (((size + 7) & ~7) >> 2);
  }

  /** Replaces the store with one restored from its snapshot. */
  restore(): void {
    const restored = new ReplyStore();
    restored.restore(this.store.image());
    this.store = restored;
  }

  compareTwin(): void {
    for (let number = 1; number < this.lengths.length; number++)
      assert.is(this.store.measure(number, 1), this.#twin.measure(number, 1), `reply ${number}`);
  }

  seek(share: number): void {
    this.#next = 1 + Math.floor(share * (this.lengths.length - 1));
  }

  /** Reads all remaining replies. */
  readAll(): void {
    while (this.#next < this.lengths.length) this.read(1 << 16);
  }
}

const step = fc.oneof(
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('append' as const), value: fc.constantFrom(0, 8, 16, 24) }) },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant('append' as const), value: fc.integer({ min: 0, max: 8000 }) }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('read' as const), value: fc.integer({ min: 1, max: 9000 }) }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant('seek' as const), value: fc.double({ min: 0, max: 0.999, noNaN: true }) }),
  },
);

const withImages = fc.oneof(
  { weight: 8, arbitrary: step },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('restore' as const), value: fc.constant(0) }) },
);

const test = suite('property: reply store');

test('every stored reply is returned unchanged and in order, from any reader position', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), fc.integer({ min: 1, max: 200 }), (steps, repeats) => {
      const model = new Model();
      for (let round = 0; round < repeats; round++) {
        for (const { kind, value } of steps) {
          if (kind === 'append') model.append(value);
          else if (kind === 'read') model.read(value);
          else model.seek(value);
        }
      }
      model.readAll();
    }),
    { numRuns: effort(15, 60) },
  );
});

test('S16, S18: a store restored from a snapshot keeps and evicts the same replies as the original', async () => {
  await fc.assert(
    fc.property(fc.array(withImages, { maxLength: 40 }), fc.integer({ min: 1, max: 60 }), (steps, repeats) => {
      const model = new Model();
      // Append more than fits, so that the ring wraps around.
      for (let n = 0; n < 700; n++) model.append(8000);
      for (let round = 0; round < repeats; round++) {
        for (const { kind, value } of steps) {
          if (kind === 'append') model.append(value);
          else if (kind === 'read') model.read(value);
          else if (kind === 'seek') model.seek(value);
          else model.restore();
        }
      }
      model.compareTwin();
      model.readAll();
    }),
    { numRuns: effort(8, 30) },
  );
});

test('S18: replies stored in bulk are kept and evicted as if stored one by one', async () => {
  const lengths = fc.array(fc.constantFrom(0, 4, 8, 16, 16, 16, 24, 900, 7000), { minLength: 1, maxLength: 64 });
  await fc.assert(
    fc.property(
      fc.array(lengths, { minLength: 1, maxLength: 12 }),
      fc.integer({ min: 1, max: 120 }),
      (runs, repeats) => {
        const [one, many] = [new ReplyStore(), new ReplyStore()];
        for (const store of [one, many]) store.reset();
        const words = new Int32Array(1 << 18);
        for (let round = 0; round < repeats; round++) {
          for (const run of runs) {
            let word = 2;
            for (const length of run) {
              words[word] = REPLY_HEADER_BYTES + length;
              words[word + 1] = round & 7;
              words.fill(round + length, word + 2, word + 2 + ((length + 7) >> 3) * 2);
              one.append(words, length, round & 7, word + 2);
              word += 2 + ((length + 7) >> 3) * 2;
            }
            many.appendRun(words, 2, word - 2, run.length);
          }
        }
        assert.equal(many.image(), one.image());
      },
    ),
    { numRuns: effort(15, 60) },
  );
});

test('a completely full ring does not overwrite its oldest reply', () => {
  const model = new Model();
  for (let i = 0; i < 65536 / 32; i++) model.append(24);
  model.append(24);
  model.readAll();
});

test('a reader positioned after a gap stays valid when the tail wraps around to the gap', () => {
  const model = new Model();
  for (let i = 0; i < 3 * SESSION_INFLIGHT_MAX; i++) model.append(i % 3 === 0 ? 24 : 16);
  model.readAll();
  for (let i = 0; i < 3 * SESSION_INFLIGHT_MAX; i++) model.append(i % 2 === 0 ? 24 : 16);
  model.readAll();
});

test.run();
