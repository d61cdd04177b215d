/** What single operations are made of, and what they refuse. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { text } from '../../../../src/api/codecs.ts';
import { textKeys } from '../../../../src/client/store/keyspace.ts';
import {
  checkOf,
  checkTtl,
  guardOf,
  notANumber,
  putBytes,
  putOf,
  sameShard,
} from '../../../../src/client/store/operations.ts';
import type { Lease, Lock } from '../../../../src/client/store/types.ts';
import { CHECK_EQUALS, CHECK_PRESENT, CHECK_REVISION } from '../../../../src/machine/kv/protocol/layout.ts';

const coding = { keys: textKeys('p/'), codecOf: () => text as never };

const test = suite('client/store/operations');

test('what is expected becomes a check', () => {
  assert.equal([checkOf(coding, 'a', 'absent').kind, checkOf(coding, 'a', 'absent').operand], [CHECK_REVISION, 0]);
  assert.is(checkOf(coding, 'a', 7).operand, 7);
  assert.is(checkOf(coding, 'a', 'present').kind, CHECK_PRESENT);
  assert.equal(checkOf(coding, 'a', { value: 'x' }), {
    kind: CHECK_EQUALS,
    key: text.encode('p/a'),
    value: text.encode('x'),
  });
  assert.throws(() => checkOf(coding, 'a', 'missing' as never), /can be expected, not missing/);
});

test('a time to live is a whole number from 1 on; an update keeps the one that runs', () => {
  assert.is(checkTtl(undefined), 0);
  for (const ttl of [0, -1, 1.5, Number.NaN, '5' as never])
    assert.throws(() => checkTtl(ttl), /ttlMs is a whole number/);
  assert.is(putBytes(coding, 'a', text.encode('x'), {}, true).ttl, -1);
  assert.is(putBytes(coding, 'a', text.encode('x'), { ttlMs: 5 }, true).ttl, 5);
});

test('locks and leases are those that were given out', () => {
  assert.is(guardOf({}), undefined);
  assert.throws(() => guardOf({ held: { token: 5 } as Lock }), /is what `lock/);
  assert.throws(() => putOf(coding, 'a', 'x', { lease: {} as Lease }), /is what `store.lease/);
});

test('keys of two shards are named, with the cure', () => {
  const routing = { shards: 64, byTag: true };
  sameShard(routing, '{t}a', '{t}b');
  assert.throws(() => sameShard(routing, '{t}a', 'b'), /'\{t\}a' lies in shard \d+, 'b' in shard \d+.*same '\{t\}'/);
  assert.throws(() => sameShard({ shards: 64, byTag: false }, '{t}a', '{t}b'), /the whole key decides/);
  assert.match(notANumber('n').message, /'n' is no whole number/);
});

test.run();
