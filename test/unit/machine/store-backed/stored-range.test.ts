/** `state.list` between the writes of one command: its results, and the work that it asks of the kv machine. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { StoreTransaction } from '../../../../src/machine/store-backed/store-transaction.ts';

const test = suite('machine/store-backed/stored-range');
const compare = (one: string, other: string): number => Buffer.compare(Buffer.from(one), Buffer.from(other));

/** Stores the names with the value 0, and begins the next command. */
function storing(names: string[], kv = new KvMachine()): StoreTransaction {
  const transaction = new StoreTransaction(kv, json);
  const begin = (): void => transaction.begin(Buffer.from('t'), 0, 1, { logTimeMs: 0 }, true);
  begin();
  for (const name of names) transaction.put(name, 0);
  transaction.prepare();
  transaction.commit(LATEST_LEVEL);
  begin();
  return transaction;
}

test('lists between writes agree with a sorted map', async () => {
  const unit = fc.constantFrom('a', 'b', '\uffff', '😀');
  const name = fc.string({ unit, maxLength: 3 });
  const step = fc.record({
    written: name,
    isPut: fc.boolean(),
    prefix: fc.string({ unit, maxLength: 1 }),
    after: fc.option(name, { nil: undefined, freq: 2 }),
    reverse: fc.boolean(),
    limit: fc.nat(4),
  });
  const many = { maxLength: 80, size: 'max' } as const;
  const property = fc.property(fc.array(name, many), fc.array(step, many), (stored, steps) => {
    const transaction = storing(stored);
    const model = new Map(stored.map((key) => [key, 0]));
    const remove = (key: string): void => {
      transaction.delete(key);
      model.delete(key);
    };
    for (const [value, { written, isPut, prefix, after, reverse, limit }] of steps.entries()) {
      if (isPut) {
        transaction.put(written, value);
        model.set(written, value);
      } else remove(written);
      const order = (one: string, other: string): number => (reverse ? compare(other, one) : compare(one, other));
      const expected = [...model.keys()]
        .filter((key) => key.startsWith(prefix) && (after === undefined || order(key, after) > 0))
        .sort(order)
        .slice(0, limit)
        .map((key) => ({ key, value: model.get(key) }));
      assert.equal(transaction.list(prefix, { after, reverse, limit }), expected);
      if (expected.length > 0) remove(expected[0].key);
    }
  });
  await fc.assert(property, { seed: 1, numRuns: 150 });
});

for (const reverse of [false, true])
  test(`taking the ${reverse ? 'last' : 'first'} entry repeatedly reads each stored one only a few times`, () => {
    const names = Array.from({ length: 1200 }, (_, n) => `ask/${1000 + n}`);
    const kv = new KvMachine();
    const transaction = storing(
      names.filter((_, n) => n % 2 === 0),
      kv,
    );
    for (const name of names.filter((_, n) => n % 2 === 1)) transaction.put(name, 0);
    const query = kv.query.bind(kv);
    let entriesRead = 0;
    kv.query = (request, reply) => {
      query(request, reply);
      entriesRead += reply.words[1];
    };
    for (const name of reverse ? names.reverse() : names) {
      assert.is(transaction.list('ask/', { limit: 1, reverse })[0].key, name);
      transaction.delete(name);
    }
    assert.equal(transaction.list(), []);
    assert.ok(entriesRead < 10 * names.length, `${entriesRead} entries were read`);
  });

test.run();
