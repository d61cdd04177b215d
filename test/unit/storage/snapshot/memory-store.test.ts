/** Snapshots in shared memory are published atomically and survive a restart of the worker. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { IMAGE_PLACES } from '../../../../src/base/limits.ts';
import { makeImageMemory } from '../../../../src/platform/memory/volatile-memory.ts';
import { readSnapshot, SnapshotEncoder } from '../../../../src/storage/snapshot/format.ts';
import { MemorySnapshotStore, volatileInterval } from '../../../../src/storage/snapshot/memory-store.ts';
import {
  SNAPSHOT_FAILED,
  SNAPSHOT_PUBLISHED,
  SNAPSHOT_WRITING,
  type SnapshotTarget,
} from '../../../../src/storage/snapshot/store.ts';

const test = suite('storage/snapshot/memory-store');

const MIB = 1 << 20;
const nameOf = (watermark: number) => ({ clusterId: 7, group: 2, watermark });

function write(
  medium: MemorySnapshotStore,
  watermark: number,
  image: Uint8Array,
  append = (target: SnapshotTarget, block: Uint8Array): void => target.append(block),
): SnapshotTarget {
  const target = medium.create(watermark);
  const encoder = new SnapshotEncoder(nameOf(watermark), crc32c, (block) => append(target, block));
  for (let from = 0; from < image.length;) from = encoder.put(image, from);
  encoder.end();
  return target;
}

function read(medium: MemorySnapshotStore, watermark: number): Uint8Array {
  const source = medium.open(watermark);
  const [chunk] = readSnapshot(source, nameOf(watermark), crc32c);
  source.close();
  return chunk as Uint8Array;
}

test('an image is listed once it is published, and a restarted worker can read it', () => {
  const memory = makeImageMemory(1);
  const medium = new MemorySnapshotStore(memory, 7, 2, crc32c);
  const image = new Uint8Array(5 * MIB).fill(9);
  const target = write(medium, 2 ** 33, image);
  assert.is(target.state(), SNAPSHOT_WRITING);
  assert.equal(medium.list(), []);
  target.publish();
  assert.is(target.state(), SNAPSHOT_PUBLISHED);
  const successor = new MemorySnapshotStore(structuredClone(memory), 7, 2, crc32c);
  assert.equal(successor.list(), [2 ** 33]);
  assert.equal(read(successor, 2 ** 33), image);
  assert.ok(successor.publishedAt(2 ** 33) > 0);
  assert.ok(successor.bytes() >= image.length);
});

test('the memory of an image that an earlier worker left unfinished is reused', () => {
  const memory = makeImageMemory(1);
  for (let life = 0; life < 2 * IMAGE_PLACES; life++)
    write(new MemorySnapshotStore(memory, 7, 2, crc32c), 5, Buffer.from('half'));
  assert.equal(new MemorySnapshotStore(memory, 7, 2, crc32c).list(), []);
});

test('an image that was damaged in transfer is detected before it is published', () => {
  const medium = new MemorySnapshotStore(makeImageMemory(1), 7, 2, crc32c);
  const target = write(medium, 5, new Uint8Array(MIB), (into, block) => {
    const copy = block.slice();
    if (into.size > MIB / 2) copy[40] = 1;
    if (into.state() === SNAPSHOT_WRITING) into.append(copy);
  });
  target.publish();
  assert.is(target.state(), SNAPSHOT_FAILED);
  assert.match(target.failure, /damaged/);
  assert.equal(medium.list(), []);
});

test('a reader can finish a removed image, whose memory is not reused until then', () => {
  const medium = new MemorySnapshotStore(makeImageMemory(1), 7, 2, crc32c);
  write(medium, 1, Buffer.from('first')).publish();
  const source = medium.open(1);
  medium.remove(1);
  assert.equal(medium.list(), []);
  const others = [2, 3].map((watermark) => write(medium, watermark, Buffer.from('other')));
  assert.throws(() => medium.create(4), /all memory for snapshots/);
  const [chunk] = readSnapshot(source, nameOf(1), crc32c);
  assert.is(Buffer.from(chunk as Uint8Array).toString(), 'first');
  source.close();
  source.close();
  write(medium, 4, Buffer.from('fourth')).publish();
  for (const other of others) other.abandon();
  assert.equal(medium.list(), [4]);
  assert.is(medium.verify(4)(), SNAPSHOT_PUBLISHED);
  medium.setAside(4);
  assert.is(medium.verify(4)(), SNAPSHOT_FAILED);
});

test('an image that outgrows its reserved address space fails with an error', () => {
  const places = Array.from({ length: IMAGE_PLACES }, () => new SharedArrayBuffer(0, { maxByteLength: MIB }));
  const medium = new MemorySnapshotStore({ ...makeImageMemory(1), places }, 7, 2, crc32c);
  assert.throws(() => write(medium, 1, new Uint8Array(2 * MIB)), /use more shards/);
});

test("the snapshot interval grows with the image, limited by the log's size and the configured interval", () => {
  assert.is(volatileInterval(2 ** 28, 2 ** 30, 0), 2 ** 25);
  assert.is(volatileInterval(2 ** 28, 2 ** 30, 2 ** 25), 2 ** 26);
  assert.is(volatileInterval(2 ** 28, 2 ** 30, 2 ** 30), 2 ** 27);
  assert.is(volatileInterval(2 ** 20, 2 ** 30, 2 ** 30), 2 ** 20);
  assert.is(volatileInterval(0, 2 ** 30, 2 ** 30), 0);
});

test.run();
