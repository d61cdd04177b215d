/** Byte comparison. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { equalBytes, makePortableBulk } from '../../../../src/platform/memory/bulk-copy.ts';

const test = suite('platform/memory/bulk-copy');

test('two copies are equal, and no longer so after any one byte changed', async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ minLength: 1, maxLength: 64 }), fc.nat(), (bytes, at) => {
      const copy = bytes.slice();
      assert.ok(equalBytes(bytes, 0, copy, 0, bytes.length));
      const place = at % bytes.length;
      copy[place] = copy[place] ^ 1;
      assert.not(equalBytes(bytes, 0, copy, 0, bytes.length));
    }),
  );
});

test('nothing equals nothing', () => assert.ok(equalBytes(Uint8Array.of(1), 0, Uint8Array.of(2), 0, 0)));

// Copies and checksums without the addon.

const bulk = makePortableBulk(crc32c);

test('copies exactly the range', () => {
  const target = new Uint8Array(6).fill(9);
  bulk.copy(Uint8Array.of(1, 2, 3, 4), 1, target, 2, 2);
  assert.equal(Array.from(target), [9, 9, 2, 3, 9, 9]);
});

test('the checksum is CRC32C of the range', () => {
  const bytes = new TextEncoder().encode('xx123456789xx');
  assert.is(bulk.crc32c(bytes, 2, 9) >>> 0, 0xe3069283);
});

test('equal compares the ranges only', () => {
  assert.ok(bulk.equal(Uint8Array.of(1, 2, 3), 1, Uint8Array.of(2, 3, 4), 0, 2));
  assert.not(equalBytes(Uint8Array.of(1, 2, 3), 1, Uint8Array.of(2, 4), 0, 2));
});

test('says that it is not native', () => assert.not(bulk.isNative));

test.run();
