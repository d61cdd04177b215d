/** Old records are read in large blocks, in the background, and each block only once. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { CACHE_BLOCK_BYTES, RETRY_READS } from '../../../../src/storage/wal/block-cache.ts';
import { ENTRY_HEADER_BYTES } from '../../../../src/storage/wal/format.ts';
import { withOldRecords } from './old-records.ts';

const test = suite('storage/wal/block-cache');

const sizes = (count: number, size: number): number[] => Array.from({ length: count }, () => size);

test('records of every size are loaded in the background, with one read per block', () => {
  const { log, device, positions, values } = withOldRecords([...sizes(300, 3001), 1 << 20, ...sizes(300, 3001)]);
  for (const [slot, position] of positions.entries()) {
    for (let polls = 0; !log.isLoaded(position); polls++, log.readAhead()) assert.ok(polls < 10);
    log.locate(position);
    const start = log.readOffset + ENTRY_HEADER_BYTES;
    assert.ok(values[slot].equals(log.readBytes.subarray(start, start + values[slot].length)), `slot ${slot}`);
  }
  assert.is(device.blockingReads, 0);
  assert.equal(device.blocks, [0, 1, 2, 3, 4, 5]);
});

test('the lowest wanted block is read first, and then the one after a hit', () => {
  const { log, device, positions } = withOldRecords(sizes(40, CACHE_BLOCK_BYTES / 8));
  assert.equal([log.isLoaded(positions[36]), log.isLoaded(positions[10])], [false, false]);
  assert.equal([log.readAhead(), log.readAhead()], [0, 1]);
  assert.ok(log.isLoaded(positions[10]));
  assert.equal([log.readAhead(), log.readAhead(), log.readAhead()], [0, 1, 0]);
  assert.equal(device.blocks, [1, 2]);
});

test('a replay reads whole blocks, and scattered records do not', () => {
  const replay = withOldRecords(sizes(1000, 1000));
  for (const position of replay.positions) replay.log.locate(position);
  assert.equal(replay.device.blocks, [0, 1, 2]);
  assert.ok(replay.device.blockingReads < 20, `${replay.device.blockingReads} reads`);
  const scattered = withOldRecords(sizes(1000, 1000));
  for (const slot of [0, 500, 1, 501, 2, 502]) scattered.log.locate(scattered.positions[slot]);
  assert.equal(scattered.device.blocks, []);
});

test('a block that cannot be read falls back to single reads, and a damaged value is refused', () => {
  const { log, device, positions } = withOldRecords(sizes(2, 100));
  device.change = () => 0;
  while (!log.isLoaded(positions[0])) log.readAhead();
  log.locate(positions[0]);
  assert.is(device.blockingReads, 1);

  const damaged = withOldRecords(sizes(2, 100));
  damaged.device.change = (block) => {
    block[damaged.positions[1] + ENTRY_HEADER_BYTES] ^= 1;
    return block.length;
  };
  while (!damaged.log.isLoaded(damaged.positions[1])) damaged.log.readAhead();
  assert.throws(() => damaged.log.locate(damaged.positions[1]), /The log is damaged/);
});

test('a block whose read failed is read again, but only after records were read singly', () => {
  const { log, device, positions } = withOldRecords(sizes(5 * RETRY_READS, 100));
  for (const [slot, position] of positions.entries()) {
    device.change = (block) => (slot < 2 * RETRY_READS ? 0 : block.length);
    while (!log.isLoaded(position)) log.readAhead();
    log.locate(position);
  }
  assert.equal(device.blocks, [0, 0, 0]);
  assert.ok(device.blockingReads <= 2 * RETRY_READS + 1, `${device.blockingReads} reads`);
});

test.run();
