/** A backup may have thousands of shards, so a small one must cost little memory. */
import { mock } from 'node:test';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeParts } from '../../../src/backup/backup-image.ts';
import { crc32c } from '../../../src/base/crc32c.ts';
import { encodeImage } from '../../../src/capture/snapshot-file.ts';

const test = suite('backup/backup-image');
const NAME = { clusterId: 77, group: 3, watermark: 9 };
const MIB = 1 << 20;

test('a small shard allocates no buffer of the size of a part', async () => {
  const spies = (['alloc', 'allocUnsafe', 'allocUnsafeSlow'] as const).map((name) => mock.method(Buffer, name));
  const parts = await Array.fromAsync(encodeParts(NAME, crc32c, [new Uint8Array(100)]));
  const sizes = spies.flatMap(({ mock: { calls } }) => calls.map(({ arguments: [size] }) => size as number));
  mock.restoreAll();
  assert.is(parts.length, 1);
  assert.ok(sizes.length > 0 && Math.max(...sizes) < MIB / 4, `${sizes}`);
});

test('the parts of a large shard keep their bytes while later ones are gathered', async () => {
  const chunks = [5, 2.5 * MIB, 70_000].map((size, i) => Buffer.alloc(size, `the chunk ${i}`));
  const blocks: Buffer[] = [];
  Array.from(encodeImage(NAME, crc32c, chunks, (block) => void blocks.push(Buffer.from(block))));
  const parts = await Array.fromAsync(encodeParts(NAME, crc32c, chunks));
  assert.equal(
    parts.map(({ length }) => length <= MIB),
    [true, true, true],
  );
  assert.ok(Buffer.concat(parts).equals(Buffer.concat(blocks)));
});

test.run();
