import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../../src/api/codecs/codecs.ts';
import { KEYS_ONLY_FROM, RULES_14 } from '../../../../src/base/rules.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { StoreTransaction } from '../../../../src/machine/store-backed/store-transaction.ts';

function open(rules: number, isWritable = true) {
  const seen = { decoded: 0 };
  const decode = (bytes: Uint8Array) => {
    seen.decoded += 1;
    return json.decode(bytes);
  };
  const transaction = new StoreTransaction(new KvMachine(), { encode: (value) => json.encode(value), decode });
  transaction.begin(Buffer.from('t'), 0, 1, { logTimeMs: 0, rules }, true);
  for (const name of ['a', 'c/1', 'c/2', 'c/4', 'c/5']) transaction.put(name, name.repeat(50_000));
  transaction.prepare();
  transaction.commit(rules);
  transaction.begin(Buffer.from('t'), 0, 1, { logTimeMs: 0, rules }, isWritable);
  return { state: transaction as StoreState, seen };
}

const test = suite('machine/store-backed/keys-only');

test('keysOnly lists the same names, with pending writes, and decodes nothing', () => {
  const { state, seen } = open(KEYS_ONLY_FROM);
  state.delete('c/2');
  state.put('c/3', 'new');
  for (const options of [{}, { limit: 2 }, { after: 'c/1', limit: 2 }, { reverse: true, after: 'c/5' }]) {
    const expected = state.list('c/', { ...options, keysOnly: false }).map(({ key }) => ({ key }));
    seen.decoded = 0;
    assert.equal([state.list('c/', { ...options, keysOnly: true }), seen.decoded], [expected, 0]);
  }
  // @ts-expect-error: such an entry has no value
  assert.is(state.list('', { keysOnly: true })[0].value, undefined);
  assert.throws(() => state.list('', { keysOnly: 1 as never }), /Invalid keysOnly/);
});

test('under earlier rules, only a query has keysOnly', () => {
  assert.throws(() => open(RULES_14).state.list('', { keysOnly: true }), /expected { limit, after, reverse }/);
  assert.equal(open(RULES_14, false).state.list('a', { keysOnly: true }), [{ key: 'a' }]);
});

test.run();
