/** Builds a complete snapshot of an empty replica. */

import { crc32c } from '../../src/base/crc32c.ts';
import { SnapshotEncoder, type SnapshotName } from '../../src/storage/snapshot/format.ts';
import { DriverKit } from './driver-kit.ts';

/** The snapshot claims the watermark given in `name`. */
export function snapshotImage(name: SnapshotName): Uint8Array {
  const blocks: Uint8Array[] = [];
  const encoder = new SnapshotEncoder(name, crc32c, (block) => blocks.push(block.slice()));
  const chunks = new DriverKit(0, 1).applier.image();
  for (let part = chunks.next(); part.done !== true; part = chunks.next()) encoder.put(part.value, 0);
  encoder.end();
  return new Uint8Array(Buffer.concat(blocks));
}
