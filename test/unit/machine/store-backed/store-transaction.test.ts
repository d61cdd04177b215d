/** The transaction of a store-backed machine, compared with a Map. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { StoreTransaction } from '../../../../src/machine/store-backed/store-transaction.ts';

const test = suite('machine/store-backed/store-transaction');
const begin = (transaction: StoreTransaction): void =>
  transaction.begin(Buffer.from('t'), 0, 1, { logTimeMs: 0 }, true);

test('reads see pending and committed writes, and never those of an abandoned transaction', async () => {
  const value = fc.oneof(
    fc.integer(),
    fc.string({ unit: 'grapheme' }),
    fc.array(fc.nat(), { maxLength: 80, size: 'max' }),
  );
  const write = fc.tuple(fc.string({ unit: fc.constantFrom('a', 'b', 'é'), maxLength: 3 }), fc.option(value));
  const commands = fc.array(fc.tuple(fc.array(write, { maxLength: 25, size: 'max' }), fc.boolean()));
  const property = fc.property(commands, (all) => {
    const transaction = new StoreTransaction(new KvMachine(), json);
    let committed = new Map<string, unknown>();
    for (const [writes, isCommitted] of [...all, [[], false] as const]) {
      begin(transaction);
      const model = new Map(committed);
      for (const [name, next] of writes) {
        assert.equal(transaction.get(name), model.get(name));
        if (next === null) transaction.delete(name);
        else transaction.put(name, next);
        if (next === null) model.delete(name);
        else model.set(name, next);
      }
      const expected = [...model.keys()].sort().map((key) => ({ key, value: model.get(key) }));
      assert.equal(transaction.list(), expected);
      for (const [after] of writes.slice(0, 3)) {
        const inside = expected.filter(({ key }) => key.startsWith('b'));
        const [above, below] = [inside.filter(({ key }) => key > after), inside.filter(({ key }) => key < after)];
        assert.equal(transaction.list('b', { after, limit: 2 }), above.slice(0, 2));
        assert.equal(transaction.list('b', { after, limit: 2, reverse: true }), below.reverse().slice(0, 2));
      }
      assert.equal(transaction.list('', { reverse: true }), [...expected].reverse());
      if (!isCommitted) continue;
      transaction.prepare();
      transaction.commit(LATEST_LEVEL);
      committed = model;
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 60 });
});

test('an invalid key or an oversized command is refused before anything is written', () => {
  const transaction = new StoreTransaction(new KvMachine(), json);
  for (const [name, value, message] of [
    [5, 1, /expected a string/],
    ['\ud800', 1, /lone surrogate/],
    ['é'.repeat(600), 1, /1203 bytes/],
    ['x'.repeat(3e6), 1, /the limit is 1024/],
    ['b', 'x'.repeat(3e6), /Split it/],
  ] as const) {
    begin(transaction);
    transaction.put('a', 1);
    transaction.put(name as string, value);
    assert.throws(() => transaction.prepare(), message);
    assert.equal(transaction.view().list(), []);
  }
});

test('keepTtl keeps a stored or pending expiry, and a plain put or a delete drops it', () => {
  const transaction = new StoreTransaction(new KvMachine(), json);
  const names = ['kept', 'dropped', 'deleted', 'renewed', 'new'];
  const ttls = () => names.map((name) => transaction.ttlMs(name));
  begin(transaction);
  for (const name of names.slice(0, 4)) transaction.put(name, 1, { ttlMs: 500 });
  transaction.prepare();
  transaction.commit(LATEST_LEVEL);
  begin(transaction);
  transaction.put('dropped', 2);
  transaction.delete('deleted');
  transaction.put('renewed', 2, { ttlMs: 900 });
  for (const name of names) transaction.put(name, 3, { keepTtl: true });
  assert.equal(ttls(), [500, undefined, undefined, 900, undefined]);
  transaction.prepare();
  transaction.commit(LATEST_LEVEL);
  assert.equal(ttls(), [500, undefined, undefined, 900, undefined]);
  begin(transaction);
  assert.throws(() => transaction.put('a', 1, { ttlMs: 5, keepTtl: true }), /either ttlMs or keepTtl/);
});

test('a list in reverse continues across the pages of the kv machine', () => {
  const transaction = new StoreTransaction(new KvMachine(), json);
  const names = Array.from({ length: 300 }, (_, n) => `${1000 + n}`);
  begin(transaction);
  for (const name of names) transaction.put(name, 'x'.repeat(2000));
  transaction.prepare();
  transaction.commit(LATEST_LEVEL);
  const listed = transaction.list('', { reverse: true, after: '1290' }).map(({ key }) => key);
  assert.equal(listed, names.slice(0, 290).reverse());
});

test('an unknown option is refused', () => {
  const transaction = new StoreTransaction(new KvMachine(), json);
  begin(transaction);
  assert.throws(() => transaction.put('a', 1, { ttl: 5 } as object), /expected { ttlMs, keepTtl }, got { ttl: 5 }/);
  assert.throws(() => transaction.list('', 5 as never), /expected { limit, after, reverse, keysOnly }, got 5/);
});

test('a long value that was read is stored and checked like any other, also after it has shrunk', () => {
  const transaction = new StoreTransaction(new KvMachine(), json);
  const store = (change: (value: { text: string; odd?: unknown }) => void): unknown => {
    begin(transaction);
    const value = transaction.get<{ text: string }>('v') ?? { text: '' };
    change(value);
    transaction.put('v', value);
    transaction.prepare();
    transaction.commit(LATEST_LEVEL);
    return transaction.get('v');
  };
  for (const length of [2000, 1500, 500, 2000, 5, 2000]) {
    const text = 'x'.repeat(length);
    assert.equal(
      store((value) => Object.assign(value, { text })),
      { text },
    );
  }
  for (const text of ['', 'x'.repeat(2000)])
    assert.throws(() => store((value) => Object.assign(value, { text, odd: new Set() })), /contains a Set/);
});

test.run();
