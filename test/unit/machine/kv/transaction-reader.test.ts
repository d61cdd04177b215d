/** Tests the iteration over a command's items. A malformed command must be detected before anything is applied. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { TransactionReader } from '../../../../src/machine/kv/transaction-reader.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { CHECK_PRESENT, ITEM_CLEAR, ITEM_PUT } from '../../../../src/wire/kv/layout.ts';
import { bytes } from '../../../support/upgraded-kv.ts';

function open(payload: Uint8Array): { items: TransactionReader; isWhole: boolean } {
  const words = new Int32Array(payload.slice().buffer.slice(0, payload.length & ~3));
  const command = {
    bytes: payload,
    words,
    offset: 0,
    length: payload.length,
    session: 0,
    number: 0,
    logTimeMs: 0,
    slot: 0,
    rules: LATEST_LEVEL,
  };
  const items = new TransactionReader();
  return { items, isWhole: items.open(command) };
}

const whole = (): Uint8Array =>
  encodeAtomic(
    [item.present(bytes('a'))],
    [item.put(bytes('key'), bytes('value'), 7)],
    [item.clear(bytes(''), bytes('b'))],
  );

const test = suite('machine/kv/transaction-reader');

test('items are read in order, with the checks first', () => {
  const { items, isWhole } = open(whole());
  assert.ok(isWhole);
  items.rewind();
  items.next();
  assert.is(items.kind, CHECK_PRESENT);
  items.next();
  assert.equal([items.kind, items.keyLength, items.valueLength, items.ttl], [ITEM_PUT, 3, 5, 7]);
  items.next();
  assert.is(items.kind, ITEM_CLEAR);
  assert.not(items.next());
});

test('a command with a wrong length, wrong counts or an unknown item is malformed', () => {
  const changes: [at: number, word: number][] = [
    [1, 2],
    [1, -1],
    [2, 0],
    [3, 2 ** 30],
    [4, 99],
    [5, -4],
    [4, (2000 << 8) | CHECK_PRESENT],
    [4, CHECK_PRESENT],
  ];
  for (const [at, word] of changes) {
    const payload = whole();
    new Int32Array(payload.buffer)[at] = word;
    assert.not(open(payload).isWhole, `word ${at} = ${word}`);
  }
  for (let length = 0; length < whole().length; length++) assert.not(open(whole().slice(0, length)).isWhole);
  assert.not(open(Uint8Array.of(...whole(), 0, 0, 0, 0)).isWhole);
  assert.not(open(encodeAtomic([], [item.put(bytes('a'), bytes(''), -2)])).isWhole);
  assert.not(open(encodeAtomic([], [item.take(bytes('a'), -1, 5)])).isWhole);
});

test.run();
