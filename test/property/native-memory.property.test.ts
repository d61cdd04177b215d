/**
 * Tests the addon's copier while buffers are created and freed. Every copy must equal the portable one, and a reused id
 * must never refer to the wrong memory.
 */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../src/base/crc32c.ts';
import { Prng } from '../../src/base/prng.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { makeNativeBulk } from '../../src/platform/addon/memory.ts';

const BUFFERS = 12;
const STEPS = 400;
const BYTES_MAX = 3000;

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;
const { binding } = loadNative('auto');
const test = suite('property/native-memory');

/** Returns a view of new shared memory, often at a non-zero offset, filled with `mark`. */
function make(prng: Prng, mark: number): Uint8Array {
  const start = 4 * prng.range(0, 8);
  const length = prng.range(1, BYTES_MAX);
  return new Uint8Array(new SharedArrayBuffer(start + length + 16), start, length).fill(mark);
}

if (binding !== undefined)
  test('native copies and checksums equal the portable ones, across garbage collections', async () => {
    await fc.assert(
      fc.property(fc.nat(), (seed) => {
        const prng = new Prng(seed);
        const bulk = makeNativeBulk(binding);
        const views = Array.from({ length: BUFFERS }, (_, mark) => make(prng, mark));
        const twins = views.map((view) => view.slice());
        for (let step = 0; step < STEPS; step++) {
          const [from, to] = [prng.range(0, BUFFERS), prng.range(0, BUFFERS)] as [number, number];
          const [source, target] = [views[from], views[to]] as [Uint8Array, Uint8Array];
          const size = prng.range(0, Math.min(source.length, target.length) + 1);
          const [at, put] = [prng.range(0, source.length - size + 1), prng.range(0, target.length - size + 1)];
          bulk.copy(source, at, target, put, size);
          (twins[to] as Uint8Array).set((twins[from] as Uint8Array).slice(at, at + size), put);
          assert.is(Buffer.compare(target, twins[to] as Uint8Array), 0, `step ${step}`);
          assert.is(bulk.crc32c(source, at, size), crc32c(source, at, size, 0));
          if (prng.chance(0.2)) {
            views[from] = make(prng, step);
            twins[from] = (views[from] as Uint8Array).slice();
          }
        }
        collect();
      }),
      { numRuns: 30 },
    );
  });
else test.skip('needs the addon', () => {});

test.run();
