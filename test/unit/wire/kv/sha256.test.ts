/** The prefixes of SHA-256 hashes. */
import { createHash } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { sha256Prefix, writeSha256 } from '../../../../src/wire/kv/sha256.ts';

const test = suite('wire/kv/sha256');

test('an input of any length and offset has the hash of its bytes', () => {
  const input = Uint8Array.from({ length: 600 }, (_, i) => 37 * i + (i >> 3));
  for (let end = 0; end <= input.length; end++) {
    const from = end % 3;
    const expected = [...createHash('sha256').update(input.subarray(from, end)).digest()];
    assert.equal([...sha256Prefix(input.slice(from, end), new Uint8Array(32))], expected);
    const target = new Uint8Array(11);
    writeSha256(input.subarray(0, end), from, target, 2, 8);
    assert.equal([...target], [0, 0, ...expected.slice(0, 8), 0]);
  }
});

test.run();
