/** Callers check whole keys as text and shards as bytes. Both must accept the same keys, and split them alike. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  checkedWholeKey,
  fromStored,
  localKeyOf,
  nameBraceOf,
  partitionEnd,
  partitionOf,
  toStored,
} from '../../src/api/partitions.ts';
import { tagOf } from '../../src/api/routing.ts';
import { KEY_BYTES_MAX } from '../../src/base/limits.ts';

const test = suite('property: keys with a partition');

const text = fc
  .array(fc.constantFrom('a', 'b', ':', '\0', 'ü', '😀', '{', '}', '\ud800', 'é'.repeat(255)), { maxLength: 3 })
  .map((parts) => parts.join(''));

test('a name and a local key are accepted only if they come back unchanged from every form of the key', async () => {
  await fc.assert(
    fc.property(text, text, (name, local) => {
      const key = `{${name}}${local}`;
      const bytes = Buffer.from(`..${key}`);
      const isText = !/\p{Surrogate}/u.test(key);
      const isValid =
        isText && [name, local].every((part) => /^[^{}]+$/.test(part)) && bytes.length - 2 <= KEY_BYTES_MAX;
      if (isValid) assert.is(checkedWholeKey(key), key);
      else assert.throws(() => checkedWholeKey(key), /Invalid routing key/);
      if (isText) assert.is(partitionEnd(bytes, 2, bytes.length), isValid ? Buffer.byteLength(`..{${name}}`) : -1);
      if (!isValid) return;
      assert.equal([tagOf(key), partitionOf(key), localKeyOf(key)], [name, `{${name}}`, local]);
      assert.is(fromStored(toStored(key)), key);
      const stored = Buffer.from(`{${toStored(key)}}{value}`);
      assert.is(stored.toString('utf8', nameBraceOf(stored, 0, stored.length, true) + 1), '{value}');
    }),
    { numRuns: 2000 },
  );
});

test('bytes that are not UTF-8 name no partition, because their text would be that of another', () => {
  assert.is(partitionEnd(Buffer.from('{\xff}k', 'latin1'), 0, 4), -1);
});

test.run();
