/** A WAL whose records are only on its disk, on a device that reads blocks in the background. */
import { softwareChecksum } from '../../../../src/base/crc32c.ts';
import { LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { CACHE_BLOCK_BYTES } from '../../../../src/storage/wal/block-cache.ts';
import { openWal } from '../../../../src/storage/wal/open.ts';
import { READ_PENDING } from '../../../../src/storage/wal/wal.ts';
import { appendVote, chunks, IDENTITY, open } from '../../../support/log-fixture.ts';
import { TestDevice, TestMedium } from '../../../support/test-device.ts';

/** A background read takes one poll. */
class BlockDevice extends TestDevice {
  /** The numbers of the blocks that were read. */
  readonly blocks: number[] = [];
  blockingReads = 0;
  /** May alter a block, and returns the number of its valid bytes. */
  change = (block: Uint8Array): number => block.length;
  #pending = -1;

  override read(position: number, target: Uint8Array, offset: number, size: number): void {
    this.blockingReads += 1;
    super.read(position, target, offset, size);
  }

  readBlock(position: number, target: Uint8Array, offset: number, size: number, waits: boolean): number {
    if (waits) this.blockingReads += 1;
    else if (this.#pending !== position) {
      this.#pending = position;
      return READ_PENDING;
    }
    this.blocks.push(position / CACHE_BLOCK_BYTES);
    const start = position % LOG_SEGMENT_BYTES;
    const count = Math.max(0, Math.min(size, this.medium.sizeOf(position - start) - start));
    if (count > 0) super.read(position, target, offset, count);
    return this.change(target.subarray(offset, offset + count));
  }
}

/** Writes one vote of each size, for the slots from 0 on, and opens the WAL again. */
export function withOldRecords(sizes: readonly number[]) {
  const medium = new TestMedium();
  const first = open(medium);
  const values = sizes.map((size, slot) => Buffer.alloc(size, `value ${slot} `));
  const positions = values.map((value, slot) => appendVote(first.log, slot, value));
  first.log.submit(false);
  first.device.completeAll();
  const device = new BlockDevice(medium, chunks());
  const ignored = { visitor: () => {}, onStateLost: () => {}, mayRejoin: false };
  const { log } = openWal({
    device,
    reader: medium,
    chunks: chunks(),
    checksum: softwareChecksum,
    identity: IDENTITY,
    ...ignored,
  });
  return { log, device, positions, values };
}
