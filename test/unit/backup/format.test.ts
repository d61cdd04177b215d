/** Lines say themselves whether they are whole, and the last one whether the backup is. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { contentOf, endOf, LINE_BYTES_MAX, lineOf } from '../../../src/backup/format.ts';
import { crc32c } from '../../../src/base/crc32c.ts';
import { SNAPSHOT_BLOCK_BYTES } from '../../../src/base/limits.ts';
import type { Slot } from '../../../src/base/types.ts';
import { encodeImage } from '../../../src/capture/snapshot-file.ts';
import { readSnapshot, snapshotBytes } from '../../../src/storage/snapshot/format.ts';

const test = suite('backup/format');

const PART = { shard: 3, slot: 12 as Slot, bytes: 65_728 };

test('a line round-trips, and a changed line is rejected', () => {
  const line = lineOf(PART).subarray(1, -1);
  assert.equal(contentOf(line), PART);
  for (let at = 0; at < line.length; at++) {
    const changed = Uint8Array.from(line);
    changed[at] = (changed[at] as number) ^ 1;
    assert.is(contentOf(changed), undefined, `byte ${at}`);
  }
  assert.is(contentOf(new Uint8Array(3)), undefined);
});

test('the last line is found from the end of the file, and only if the backup is complete', () => {
  const images = new Uint8Array(LINE_BYTES_MAX).fill(10);
  const whole = Buffer.concat([images, lineOf({ end: 5, bytes: images.length })]);
  const tail = whole.subarray(-LINE_BYTES_MAX);
  assert.equal(endOf(tail, whole.length), { end: 5, bytes: images.length });
  assert.is(endOf(tail, whole.length - 1), undefined, 'a byte is missing before it');
  assert.is(endOf(tail.subarray(0, -1), whole.length - 1), undefined, 'its own last byte is missing');
  assert.is(endOf(lineOf(PART), 100), undefined, 'another line');
  assert.is(endOf(new Uint8Array(0), 0), undefined);
});

test('chunks of any length, including empty ones, round-trip through a snapshot', () => {
  const name = { clusterId: 1, group: 2, watermark: 3 as Slot };
  const chunks = [0, 5, SNAPSHOT_BLOCK_BYTES, 3 * SNAPSHOT_BLOCK_BYTES + 1].map((n) => new Uint8Array(n).fill(n));
  const blocks: Uint8Array[] = [];
  const steps = [...encodeImage(name, crc32c, chunks, (block) => void blocks.push(block.slice()))];
  assert.is(steps.length, chunks.length);
  const bytes = Buffer.concat(blocks);
  assert.is(snapshotBytes(chunks), bytes.length, 'known beforehand');
  const read = (offset: number, target: Uint8Array, size: number): void =>
    target.set(bytes.subarray(offset, offset + size));
  assert.equal([...readSnapshot({ size: bytes.length, read }, name, crc32c)], chunks);
});

test.run();
