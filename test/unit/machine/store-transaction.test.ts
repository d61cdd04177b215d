/** The transaction of a store-backed machine, compared with a Map. */
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { StoreTransaction } from '../../../src/machine/store-transaction.ts';

const test = suite('machine/store-transaction');
const begin = (transaction: StoreTransaction): void =>
  transaction.begin(Buffer.from('t'), 0, 1, { logTimeMs: 0 }, true);

test('reads see pending and committed writes, and never those of an abandoned transaction', () => {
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
      if (!isCommitted) continue;
      transaction.prepare();
      transaction.commit();
      committed = model;
    }
  });
  fc.assert(property, { seed: 1, numRuns: 60 });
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

test('an unknown option is refused', () => {
  const transaction = new StoreTransaction(new KvMachine(), json);
  begin(transaction);
  assert.throws(() => transaction.put('a', 1, { ttl: 5 } as object), /expected { ttlMs }, got { ttl: 5 }/);
  assert.throws(() => transaction.list('', 5 as never), /expected { limit }, got 5/);
});

test.run();
