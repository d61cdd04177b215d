/** The reader finds the newest snapshot in files or in shared memory, and never returns a partial one. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import type { Slot } from '../../../../src/base/types.ts';
import { makeImageMemory } from '../../../../src/platform/memory/volatile-memory.ts';
import { snapshotFileName } from '../../../../src/storage/snapshot/file-store.ts';
import { MemorySnapshotStore } from '../../../../src/storage/snapshot/memory-store.ts';
import { fileSnapshotReader, memorySnapshotReader, type OpenImage } from '../../../../src/storage/snapshot/reader.ts';
import { CLUSTER, KvShard, snapshotOf } from '../../../support/backup-kit.ts';

const test = suite<{ root: string }>('storage/snapshot/reader');

test.before.each((context) => {
  context.root = mkdtempSync(join(tmpdir(), 'synod-shelf-'));
});
test.after.each(({ root }) => rmSync(root, { recursive: true }));

const at = (slot: number): Slot => slot as Slot;

async function bytesOf(image: OpenImage | undefined): Promise<Uint8Array> {
  assert.ok(image);
  const bytes = new Uint8Array(image.source.size);
  image.source.read(0, bytes, bytes.length);
  return bytes;
}

test('a file is opened once it covers the requested slot, and stays readable after it is removed', async ({ root }) => {
  const directory = join(root, 'group-0');
  const shelf = fileSnapshotReader(directory);
  assert.is(await shelf.open(at(1)), undefined, 'there is not even a directory');
  mkdirSync(directory);
  const content = Uint8Array.from({ length: (1 << 20) + 5 }, (_, i) => i % 251);
  writeFileSync(join(directory, snapshotFileName(at(5))), content);
  assert.is(await shelf.open(at(6)), undefined);
  const image = await shelf.open(at(5));
  rmSync(directory, { recursive: true });
  assert.equal([image?.slot, image?.source.size], [5, content.length]);
  assert.equal(Buffer.compare(await bytesOf(image), content), 0);
  await image?.close();
});

test('an image in shared memory is copied, and is discarded if its memory was reused meanwhile', async () => {
  const memory = makeImageMemory(1);
  const images = new MemorySnapshotStore(memory, CLUSTER, 0, crc32c);
  const shelf = memorySnapshotReader(memory, CLUSTER, 0, crc32c);
  assert.is(await shelf.open(at(1)), undefined);
  const bytes = snapshotOf(new KvShard({ a: '1' }), 0, at(9));
  const target = images.create(at(9));
  target.append(bytes);
  target.publish();
  assert.is(await shelf.open(at(10)), undefined);
  const image = await shelf.open(at(9));
  assert.equal(Buffer.compare(await bytesOf(image), bytes), 0);
  await image?.close();
  for (const place of memory.places) new Uint8Array(place).fill(0, 100, 200);
  assert.is(await shelf.open(at(9)), undefined);
});

test.run();
