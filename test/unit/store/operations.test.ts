/** Tests the conversion and validation of the arguments of store calls. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { text } from '../../../src/api/codecs/codecs.ts';
import { textKeys } from '../../../src/store/keyspace.ts';
import { checkOf, checkTtl, guardOf, notANumber, putField, putOf, sameShard } from '../../../src/store/operations.ts';
import type { Lease, Lock } from '../../../src/store/types.ts';
import { CHECK_EQUALS, CHECK_PRESENT, CHECK_REVISION } from '../../../src/wire/kv/layout.ts';

const coding = { keys: textKeys('p/'), codecOf: () => text as never };

const test = suite('store/operations');

test('each kind of condition becomes the matching check', () => {
  assert.equal([checkOf(coding, 'a', 'absent').kind, checkOf(coding, 'a', 'absent').operand], [CHECK_REVISION, 0]);
  assert.is(checkOf(coding, 'a', 7).operand, 7);
  assert.is(checkOf(coding, 'a', 'present').kind, CHECK_PRESENT);
  assert.equal(checkOf(coding, 'a', { value: 'x' }), {
    kind: CHECK_EQUALS,
    key: text.encode('p/a'),
    value: text.encode('x'),
  });
  assert.throws(() => checkOf(coding, 'a', 'missing' as never), /Invalid condition.*got 'missing'/);
});

test('a time to live must be a positive integer, and an update keeps the current one', () => {
  assert.is(checkTtl(undefined), 0);
  for (const ttl of [0, -1, 1.5, Number.NaN, '5' as never]) assert.throws(() => checkTtl(ttl), /Invalid ttlMs/);
  assert.is(putField('a', text.encode('x'), {}, true).ttl, -1);
  assert.is(putField('a', text.encode('x'), { ttlMs: 5 }, true).ttl, 5);
});

test('held and lease accept only objects that the library returned', () => {
  assert.is(guardOf({}), undefined);
  assert.throws(() => guardOf({ held: { token: 5 } as Lock }), /Invalid held/);
  assert.throws(() => putOf(coding, 'a', 'x', { lease: {} as Lease }), /Invalid lease/);
});

test('a cross-shard error names both keys and the remedy', () => {
  const routing = { shards: 64, byTag: true };
  sameShard(routing, '{t}a', '{t}b');
  assert.throws(
    () => sameShard(routing, '{t}a', 'b'),
    /'\{t\}a' is in shard \d+ and 'b' is in shard \d+.*same hash tag '\{t\}'/,
  );
  assert.throws(() => sameShard({ shards: 64, byTag: false }, '{t}a', '{t}b'), /ignores hash tags/);
  assert.match(notANumber('n').message, /Cannot increment 'n'/);
});

test.run();
