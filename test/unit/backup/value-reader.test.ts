/** A value is read back as it was written, or not at all. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ValueReader } from '../../../src/backup/value-reader.ts';
import { softwareChecksum } from '../../../src/base/crc32c.ts';
import { LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import { appendDurably, open } from '../../support/log-fixture.ts';
import { TestMedium } from '../../support/test-device.ts';

const test = suite('backup/value-reader');

test('a value is loaded by its position, and a flipped bit is reported as damage', () => {
  const fixture = open(new TestMedium());
  appendDurably(fixture, 4, 'a value');
  const { records } = open(fixture.medium);
  const position = records.at(-1)?.position ?? 0;
  const { segments } = fixture.medium;
  const log = {
    list: () => [...segments.keys()],
    sizeOf: () => LOG_SEGMENT_BYTES,
    nameOf: (base: number) => `segment ${base}`,
    close: () => {},
    read: (base: number, offset: number, target: Uint8Array, at: number, size: number) =>
      target.set((segments.get(base) as Uint8Array).subarray(offset, offset + size), at),
  };
  const reader = new ValueReader(softwareChecksum);
  const length = reader.load(log, position);
  assert.is(Buffer.from(reader.bytes.slice(reader.offset, reader.offset + length)).toString(), 'a value');
  const base = position - (position % LOG_SEGMENT_BYTES);
  const bytes = segments.get(base) as Uint8Array;
  for (const at of [0, 64]) {
    const place = (position % LOG_SEGMENT_BYTES) + at;
    bytes[place] = (bytes[place] as number) ^ 1;
    assert.throws(() => reader.load(log, position), /segment \d+ is damaged at offset/);
    bytes[place] = (bytes[place] as number) ^ 1;
  }
});

test.run();
