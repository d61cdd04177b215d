/** The addon's SHA-256 agrees with that of Node.js. */
import { createHash } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { nativeSha256 } from '../../../../../src/base/native-sha256.ts';
import { sha256Prefix } from '../../../../../src/machine/kv/protocol/sha256.ts';
import { loadNative } from '../../../../../src/platform/addon/binding.ts';

const test = suite('machine/kv/protocol/sha256');

test('an input of any length and offset has the same hash with and without the addon', () => {
  const input = Uint8Array.from({ length: 600 }, (_, i) => 37 * i + (i >> 3));
  const { binding } = loadNative('auto');
  assert.is(nativeSha256.hashInPlace, binding?.sha256);
  for (const hashInPlace of [undefined, binding?.sha256]) {
    nativeSha256.hashInPlace = hashInPlace;
    for (let end = 0; end <= input.length; end++) {
      const from = Math.min(end, hashInPlace === undefined ? end % 3 : 2);
      const expected = createHash('sha256').update(input.subarray(from, end)).digest('hex');
      assert.is(Buffer.from(sha256Prefix(input.subarray(0, end), new Uint8Array(32), from)).toString('hex'), expected);
    }
  }
});

test.run();
