/**
 * Tests atomic commands: they apply entirely or not at all, under one revision. The property tests cover combinations
 * of operations.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { item } from '../../../../src/wire/kv/encode.ts';
import { EXPIRIES_MAX } from '../../../../src/wire/kv/layout.ts';
import { KV_CONFLICT, KV_MALFORMED, KV_NOT_A_NUMBER, KV_NOT_FOUND, KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { bytes, text, UpgradedKv } from '../../../support/upgraded-kv.ts';

const [a, b] = [bytes('a'), bytes('b')];

const test = suite('machine/kv/transaction');

test('all changes of a command share one revision, and an empty value is stored', () => {
  const kv = new UpgradedKv();
  const answer = kv.run([item.put(a, bytes('')), item.put(b, bytes('x')), item.get(a)]);
  assert.equal(
    answer.results.map(({ revision }) => revision),
    [1, 1, 1],
  );
  assert.is(answer.results[2]?.status, KV_OK);
  assert.is(kv.run([item.get(bytes('c'))]).results[0]?.status, KV_NOT_FOUND);
});

test('if a check fails, the else branch runs and the reply lists the failed checks', () => {
  const kv = new UpgradedKv();
  const checks = [item.revision(a, 0), item.present(b), item.equals(a, bytes('x'))];
  const answer = kv.run([item.put(a, bytes('never'))], 0, checks, [item.put(b, bytes('else'))]);
  assert.is(answer.status, KV_CONFLICT);
  assert.equal(answer.failed, [1, 2]);
  assert.equal(kv.results(kv.run([item.get(a), item.get(b)])), [
    [KV_NOT_FOUND, ''],
    [KV_OK, 'else'],
  ]);
});

test('if a counter is not a number, the whole command does nothing', () => {
  const kv = new UpgradedKv();
  kv.run([item.put(a, bytes('text'))]);
  assert.is(kv.run([item.put(b, bytes('x')), item.increment(a, 1)]).status, KV_NOT_A_NUMBER);
  assert.is(kv.run([item.get(b)]).results[0]?.status, KV_NOT_FOUND);
});

test('a counter keeps the expiry of its first increment', () => {
  const kv = new UpgradedKv();
  assert.equal(kv.results(kv.run([item.increment(a, 5, 100)], 0)), [[KV_OK, '5']]);
  assert.equal(kv.results(kv.run([item.increment(a, 2, 100)], 99)), [[KV_OK, '7']]);
  assert.equal(kv.results(kv.run([item.increment(a, 1, 100)], 100)), [[KV_OK, '1']]);
});

test('a touch changes only the expiry, and skips a key with another revision', () => {
  const kv = new UpgradedKv();
  const { revision } = kv.run([item.put(a, bytes('x'), 100)]);
  assert.is(kv.run([item.touch(a, 100, revision)], 50).revision, revision);
  assert.is(kv.run([item.get(a)], 149).results[0]?.revision, revision);
  kv.run([item.put(a, bytes('y'))], 149);
  assert.is(kv.run([item.touch(a, 1, revision)], 149).results[0]?.status, KV_CONFLICT);
  assert.is(kv.run([item.get(a)], 1000).results[0]?.status, KV_OK);
});

test('a large range is cleared in steps, each of which returns the next key', () => {
  const kv = new UpgradedKv();
  const key = (n: number): Uint8Array => bytes(`k${String(n).padStart(5, '0')}`);
  kv.run(Array.from({ length: EXPIRIES_MAX + 5 }, (_, n) => item.put(key(n), a)));
  const first = kv.run([item.clear(a, bytes('z'))]).results[0];
  assert.equal([first?.revision, text(first?.value)], [EXPIRIES_MAX, text(key(EXPIRIES_MAX))]);
  const second = kv.run([item.clear(first?.value as Uint8Array, bytes('z'))]).results[0];
  assert.equal([second?.revision, text(second?.value)], [5, '']);
});

test('an allowance refills steadily, by log time', () => {
  const kv = new UpgradedKv();
  const take = (logTimeMs: number): number =>
    kv.run([item.take(a, 10_000, 30_000)], logTimeMs).results[0]?.status ?? -1;
  assert.equal([take(0), take(0), take(0), take(0)], [KV_OK, KV_OK, KV_OK, KV_NOT_FOUND]);
  assert.equal([take(9), take(10), take(10)], [KV_NOT_FOUND, KV_OK, KV_NOT_FOUND]);
  assert.is(kv.run([item.get(a)], 40).results[0]?.status, KV_NOT_FOUND, 'a full allowance takes no memory');
});

test('a malformed command answers KV_MALFORMED', () => {
  const kv = new UpgradedKv();
  assert.is(new DataView(kv.calls.apply(Uint8Array.of(7, 0, 0, 0, 1, 0, 0, 0)).buffer).getInt32(0, true), KV_MALFORMED);
});

test.run();
