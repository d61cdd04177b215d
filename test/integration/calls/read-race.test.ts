/**
 * A reader races with a writer that moves, deletes and restores keys on another thread (W1, W2, W4). The state follows
 * from the position, so every answer can be checked. It needs no addon, and so also runs under an emulator.
 */
import { once } from 'node:events';
import { isMainThread, Worker, workerData } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { createStatusBlock } from '../../../src/rings/status-block.ts';
import { readRange } from '../../../src/wire/kv/decode.ts';
import { encodeRange } from '../../../src/wire/kv/encode.ts';
import { kv } from '../../../src/wire/kv/single-key.ts';
import { effort } from '../../support/effort.ts';
import { bytes } from '../../support/kv-steps.ts';
import { runSteps } from '../../support/run-steps.ts';
import { SharedKv, WindowReader } from '../../support/shared-kv.ts';

const KEYS = 8;
/** So many other keys come and go, which splits and joins leaves, and rebuilds the table. */
const OTHERS = 3000;
const NAMES = Array.from({ length: KEYS }, (_, key) => bytes(`key-${key}`));
const PAGE = encodeRange(bytes('key-'), bytes('key.'), KEYS);

/** The slot that ends at position p writes the key p % KEYS. Returns its value after `position` slots. */
function valueAt(key: number, position: number): Uint8Array | undefined {
  const written = position - ((position + KEYS - key) % KEYS);
  return written < 2 || written % 5 === 0 ? undefined : new Uint8Array(8 + ((written * 397) % 2000)).fill(written);
}

function write(status: SharedArrayBuffer): never {
  loadNative('auto');
  const replica = new SharedKv(status);
  const { machine, calls } = replica;
  const idle = new Int32Array(new SharedArrayBuffer(4));
  for (;;) {
    const position = replica.position + 1;
    const [name, value] = [NAMES[position % KEYS], valueAt(position % KEYS, position)];
    const other = `${position % 2 === 0 ? 'a' : 'z'}${(position * 7) % OTHERS}`;
    replica.slot(() => {
      calls.apply(value === undefined ? kv.delete(name) : kv.put(name, value));
      calls.apply(Math.floor(position / OTHERS) % 2 === 0 ? kv.put(other, 'v') : kv.delete(other));
      if (position % 5000 === 0) runSteps(machine.restore(Array.from(machine.snapshot(), (chunk) => chunk.slice())));
    });
    calls.query(PAGE);
    // Gaps of changing length let some reads finish, and make others overlap the next slot.
    for (let n = (position * 31) % 400; n > 0; n--) Atomics.load(idle, 0);
  }
}

function isRight(key: number, answer: Uint8Array, position: number): boolean {
  if (key < KEYS) {
    const value = valueAt(key, position);
    return (answer[0] === 0) === (value !== undefined) && Buffer.compare(answer.subarray(16), value ?? bytes('')) === 0;
  }
  const found = readRange(answer).entries.flatMap(({ key, value }) => [key, value]);
  const expected = NAMES.flatMap((name, key) =>
    valueAt(key, position) ? [name, valueAt(key, position) as Uint8Array] : [],
  );
  return found.length === expected.length && Buffer.concat(found).equals(Buffer.concat(expected));
}

if (!isMainThread) write(workerData);

const test = suite('integration/calls/read-race');

test('no torn read is returned, and the end of the writer leaves the reader running', async () => {
  const status = createStatusBlock();
  const writer = new Worker(new URL(import.meta.url), { workerData: status });
  const reader = new WindowReader(status);
  const queries = [...NAMES.map((name) => Uint8Array.from(kv.get(name))), PAGE];
  let [gets, pages, wrong] = [0, 0, 0];
  try {
    await once(writer, 'online');
    for (let n = 0; gets < effort(100_000, 1_000_000) || pages < 2000 || reader.seen[0] < 20_000; n++) {
      const key = n % queries.length;
      const answer = reader.read(queries[key]);
      if (n % 100_000 === 0) await new Promise(setImmediate);
      if (answer === undefined) continue;
      if (key < KEYS) gets += 1;
      else pages += 1;
      if (!isRight(key, answer, reader.seen[0])) wrong += 1;
    }
  } finally {
    await writer.terminate();
  }
  const last = reader.read(queries[0]);
  reader.shard.release(true);
  assert.is(wrong, 0, `of ${gets} gets and ${pages} pages`);
  assert.ok(last === undefined || isRight(0, last, reader.seen[0]));
});

test.run();
