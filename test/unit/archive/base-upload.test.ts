/** The parts of a base share one buffer, so each must be stored with its own name and bytes. */
import { randomBytes } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { uploadBase } from '../../../src/archive/base-upload.ts';
import { compress, decodePart, OBJECT_BYTES, runAfter } from '../../../src/archive/format.ts';
import type { ArchiveSource } from '../../../src/archive/source.ts';

const test = suite('archive: the upload of a base');

test('chunks of any size are cut into full parts, which together hold the backup', async () => {
  const chunks = [0, 1000, 2 * OBJECT_BYTES, 7].map((size, i) => Buffer.alloc(size, `chunk ${i}`));
  const image = async () => ({
    slot: 5,
    measure: async () => 0,
    parts: () => chunks.map((chunk) => Buffer.from(chunk)),
    close() {},
  });
  const images = { shards: 1, stateMs: () => 1, settle: async () => 5, history() {}, requestSnapshot() {}, image };
  const source = { code: '', agreedMs: () => 1, images: () => images } as unknown as ArchiveSource;
  const stored = new Map<string, Uint8Array>();
  const put = async (name: string, bytes: Uint8Array): Promise<void> => void stored.set(name, Buffer.from(bytes));
  const { name } = await uploadBase(source, { put }, runAfter(undefined), new AbortController().signal);
  const parts = await Promise.all([...stored].map(async ([key, bytes]) => (await decodePart(bytes, key))?.data));
  assert.equal(
    parts.map((part) => part?.length),
    [OBJECT_BYTES, OBJECT_BYTES, name.bytes - 2 * OBJECT_BYTES],
  );
  const [whole, expected] = [Buffer.concat(parts as Buffer[]), Buffer.concat(chunks)];
  const at = whole.indexOf('chunk 1');
  assert.equal([name.parts, whole.subarray(at, at + expected.length).equals(expected)], [3, true]);
});

test("a compressed part is the compressor's own buffer, so releasing it leaves no garbage", async () => {
  const object = randomBytes(OBJECT_BYTES);
  const outputs = [await compress(object), await compress(object.subarray(0, 1 << 20).fill(1))];
  // A result that was joined from several chunks would have a buffer of exactly its length.
  assert.equal(
    outputs.map(({ buffer }, i) => buffer.byteLength > [OBJECT_BYTES + (OBJECT_BYTES >> 8), 1 << 20][i]),
    [true, true],
  );
});

test.run();
