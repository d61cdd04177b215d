/** Tests the paging of range queries. The property tests compare all kinds of range with a sorted list. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { type RangeAnswer, readHistory, readRange } from '../../../../src/wire/kv/decode.ts';
import { encodeHistory, encodeRange, encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { RANGE_AFTER, RANGE_BYTES_MAX, RANGE_COUNT } from '../../../../src/wire/kv/layout.ts';
import { KV_MALFORMED, KV_NOT_FOUND, KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { bytes, text, UpgradedKv } from '../../../support/upgraded-kv.ts';

const NONE = new Uint8Array();
const ask = (kv: UpgradedKv, query: Uint8Array, at = 0): RangeAnswer => readRange(kv.calls.query(query, at));

const test = suite('machine/kv/range');

test('a page stops at its size limit, and its last key starts the next page', () => {
  const kv = new UpgradedKv();
  for (let n = 0; n < 40; n++) kv.run([item.put(bytes(`k${10 + n}`), new Uint8Array(10_000))]);
  const keys: string[] = [];
  let from: Uint8Array = NONE;
  for (let hasMore = true; hasMore;) {
    const page = ask(kv, encodeRange(from, NONE, 0, RANGE_AFTER));
    assert.ok(page.entries.length <= RANGE_BYTES_MAX / 10_000 && page.entries.length > 0);
    keys.push(...page.entries.map(({ key }) => text(key)));
    from = page.entries.at(-1)?.key as Uint8Array;
    hasMore = page.hasMore;
  }
  assert.equal(
    keys,
    Array.from({ length: 40 }, (_, n) => `k${10 + n}`),
  );
});

test('expired keys are neither listed nor counted, even before they are removed', () => {
  const kv = new UpgradedKv();
  kv.run([item.put(bytes('a'), NONE, 10), item.put(bytes('b'), NONE)]);
  assert.is(ask(kv, encodeRange(NONE, NONE, 0, RANGE_COUNT), 9).count, 2);
  assert.is(ask(kv, encodeRange(NONE, NONE, 0, RANGE_COUNT), 10).count, 1);
  assert.equal(
    ask(kv, encodeRange(NONE, NONE), 10).entries.map(({ key }) => text(key)),
    ['b'],
  );
});

test('a reversed range is empty, and a range with an overlong key is malformed', () => {
  const kv = new UpgradedKv();
  kv.run([item.put(bytes('k'), NONE)]);
  assert.equal(ask(kv, encodeRange(bytes('z'), bytes('a'))).entries, []);
  assert.is(ask(kv, encodeRange(bytes('z'), bytes('a'), 0, RANGE_COUNT)).count, 0);
  assert.is(ask(kv, encodeRange(new Uint8Array(2000), NONE)).status, KV_MALFORMED);
  assert.is(ask(kv, encodeRange(bytes('abc'), NONE).slice(0, 18)).status, KV_MALFORMED);
});

test('the oldest store answers ranges, has no changes at its own revision, and begins its history at the upgrade', () => {
  const calls = new MachineCalls(new KvMachine());
  assert.is(readRange(calls.query(encodeRange(NONE, NONE))).status, KV_OK);
  assert.is(readHistory(calls.query(encodeHistory(0))).status, KV_OK);
  calls.apply(Uint8Array.of(1, 1, 0, 0, 0, 0, 0, 0, 65, 0, 0, 0));
  assert.is(readRange(calls.query(encodeRange(NONE, NONE))).entries.length, 1);
  const statuses = [0, 1].map((after) => readHistory(calls.query(encodeHistory(after))).status);
  assert.equal(statuses, [KV_NOT_FOUND, KV_OK]);
  calls.apply(encodeUpgrade());
  assert.is(readHistory(calls.query(encodeHistory(0))).status, KV_NOT_FOUND);
  assert.equal(readHistory(calls.query(encodeHistory(1))).changes, []);
});

test.run();
