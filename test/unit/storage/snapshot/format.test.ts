/** The block format of snapshots: written data is read back, and damaged or foreign data is rejected. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { SNAPSHOT_BLOCK_BYTES } from '../../../../src/base/limits.ts';
import { firstMembers, type MemberSet } from '../../../../src/paxos/member-set.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import {
  readSnapshot,
  readSnapshotChain,
  readSnapshotMembers,
  readSnapshotName,
  SnapshotEncoder,
  type SnapshotSource,
  SnapshotVerifier,
  snapshotChecksum,
} from '../../../../src/storage/snapshot/format.ts';

const NAME = { clusterId: 2 ** 40 + 1, group: 3, watermark: 2 ** 35 };

function write(chunks: readonly Uint8Array[], ends = true, members?: MemberSet): Uint8Array {
  const blocks: Uint8Array[] = [];
  const encoder = new SnapshotEncoder(NAME, crc32c, (block) => blocks.push(block.slice()), members);
  for (const chunk of chunks) {
    let at = 0;
    do at = encoder.put(chunk, at);
    while (at < chunk.length);
  }
  if (ends) encoder.end();
  return new Uint8Array(Buffer.concat(blocks));
}

const sourceOf = (bytes: Uint8Array): SnapshotSource => ({
  size: bytes.length,
  read: (offset, target, size) => target.set(bytes.subarray(offset, offset + size)),
});

const read = (bytes: Uint8Array, name = NAME): Uint8Array[] =>
  Array.from(readSnapshot(sourceOf(bytes), name, crc32c), (chunk) => chunk.slice());

const test = suite('storage/snapshot/format');

test('chunks of every size round-trip', () => {
  const sizes = [0, 1, 7, 8, SNAPSHOT_BLOCK_BYTES - 32, SNAPSHOT_BLOCK_BYTES - 31, 3 * SNAPSHOT_BLOCK_BYTES + 5];
  const chunks = sizes.map((size, i) => new Uint8Array(size).fill(i + 1));
  const back = read(write(chunks));
  assert.is(back.length, chunks.length);
  back.forEach((chunk, i) => void assert.is(Buffer.compare(chunk, chunks[i] as Uint8Array), 0, `chunk ${i}`));
});

test('a snapshot may store log hashes, and is read like any other', () => {
  for (const length of [1, 2, 1024]) {
    const tail = { origin: 2 ** 34 + 1, hashes: Int32Array.from({ length }, (_, n) => -n) };
    const blocks: Uint8Array[] = [];
    const encoder = new SnapshotEncoder(NAME, crc32c, (block) => blocks.push(block.slice()));
    encoder.put(Uint8Array.of(1), 0);
    encoder.end(tail);
    const bytes = new Uint8Array(Buffer.concat(blocks));
    assert.equal([readSnapshotChain(sourceOf(bytes)), read(bytes)], [tail, [Uint8Array.of(1)]]);
  }
  assert.is(readSnapshotChain(sourceOf(write([Uint8Array.of(1)]))), undefined);
});

test('M13: from the second epoch on, a snapshot records the members and is read like any other', () => {
  const set: MemberSet = { ...firstMembers([{ id: 9, host: 'here', port: 1 }]), epoch: 5, removed: [2] };
  const [before, after] = [undefined, set].map((members) => write([Uint8Array.of(1, 2)], true, members));
  const [old, named] = [before, after].map((bytes) => sourceOf(bytes as Uint8Array)) as [
    SnapshotSource,
    SnapshotSource,
  ];
  assert.equal([readSnapshotMembers(old), readSnapshotMembers(named)], [undefined, set]);
  assert.equal([readSnapshotName(old), readSnapshotName(named)], [NAME, NAME]);
  assert.equal(read(after as Uint8Array), [Uint8Array.of(1, 2)]);
  verify(after as Uint8Array, []);
});

/** Verifies a snapshot as it grows to each of `sizes`, and then to its end. */
function verify(bytes: Uint8Array, sizes: readonly number[], name = NAME): void {
  const verifier = new SnapshotVerifier(sourceOf(bytes).read, name, crc32c);
  try {
    for (const size of sizes) verifier.advance(size);
    verifier.finish(bytes.length);
  } finally {
    verifier.close();
    verifier.close();
  }
}

test('a growing snapshot is verified in parts of any size, and any flipped bit is detected', async () => {
  const whole = write([new Uint8Array(3 * SNAPSHOT_BLOCK_BYTES + 5).fill(7), new Uint8Array(0), new Uint8Array(300)]);
  const sizes = fc.array(fc.nat(whole.length), { maxLength: 6 });
  await fc.assert(
    fc.property(sizes, fc.nat(whole.length * 8 - 1), (parts, bit) => {
      verify(whole, parts);
      const bytes = whole.slice();
      bytes[bit >> 3] = bytes[bit >> 3] ^ (1 << (bit & 7));
      assert.throws(() => verify(bytes, parts), /damaged/);
    }),
    { numRuns: 100 },
  );
});

test('verification rejects a snapshot that is truncated, extended, unfinished or from elsewhere', () => {
  const whole = write([new Uint8Array(SNAPSHOT_BLOCK_BYTES)]);
  for (let size = 0; size < whole.length; size += 8192)
    assert.throws(() => verify(whole.slice(0, size), []), /damaged/);
  assert.throws(() => verify(new Uint8Array([...whole, ...new Uint8Array(8)]), []), /ends too early/);
  const longer = new Uint8Array(whole.length + SNAPSHOT_BLOCK_BYTES);
  longer.set(whole);
  assert.throws(
    () => verify(longer, [longer.length]),
    /data follows its end block|a block header is invalid|ends too early/,
  );
  assert.throws(() => verify(write([new Uint8Array(8)], false), []), /cut off/);
  assert.throws(() => verify(whole, [], { ...NAME, group: 4 }), /another cluster or shard, or another version/);
});

test('any flipped bit is reported as damage, with the shard and slot', async () => {
  const whole = write([new Uint8Array(300).fill(9), new Uint8Array(5)]);
  await fc.assert(
    fc.property(fc.nat(whole.length * 8 - 1), (bit) => {
      const bytes = whole.slice();
      bytes[bit >> 3] = bytes[bit >> 3] ^ (1 << (bit & 7));
      assert.throws(() => read(bytes), /shard 3 at slot 34359738368 is damaged/);
    }),
    { numRuns: 400 },
  );
});

test('a snapshot that is truncated at any block or lacks its end block is damaged', () => {
  const whole = write([new Uint8Array(100), new Uint8Array(100)]);
  for (let size = 0; size < whole.length; size += 8) assert.throws(() => read(whole.slice(0, size)), /damaged/);
  assert.throws(() => read(write([new Uint8Array(100)], false)), /cut off/);
});

test('blocks from two snapshots of the same slot and size never combine into a valid one', () => {
  const [one, other] = [1, 2].map((fill) => write([new Uint8Array(100).fill(fill), new Uint8Array(100).fill(3)]));
  const mixed = Uint8Array.from(one as Uint8Array);
  mixed.set((other as Uint8Array).subarray(48 + 136), 48 + 136);
  assert.throws(() => read(mixed), /does not match its checksum/);
});

test('bytes after the end block are reported as damage', () => {
  const whole = write([new Uint8Array(8)]);
  assert.throws(() => read(new Uint8Array([...whole, ...new Uint8Array(8)])), /ends too early/);
});

test('the snapshot of another group, cluster or slot is refused', () => {
  const whole = write([new Uint8Array(8)]);
  assert.throws(() => read(whole, { ...NAME, group: 4 }), /another cluster or shard/);
  assert.throws(() => read(whole, { ...NAME, clusterId: 5 }), /another cluster or shard/);
  assert.throws(() => read(whole, { ...NAME, watermark: 5 }), /a block header is invalid/);
});

// The checksum of blocks is the same with and without the addon.

test('the checksum is correct for shared and unshared memory, short and long ranges, and any seed', () => {
  const native = snapshotChecksum(loadNative('auto').binding);
  const portable = snapshotChecksum(undefined);
  for (const memory of [new SharedArrayBuffer(5000), new ArrayBuffer(5000)]) {
    const bytes = new Uint8Array(memory).map((_, i) => i % 253);
    for (const [offset, length, seed] of [
      [0, 5000, 0],
      [12, 20, 5],
      [1000, 3000, -7],
    ] as const) {
      const expected = crc32c(bytes, offset, length, seed);
      assert.is(native(bytes, offset, length, seed), expected);
      assert.is(portable(bytes, offset, length, seed), expected);
    }
  }
});

test.run();
