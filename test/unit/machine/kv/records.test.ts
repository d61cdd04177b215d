/** Tests the expiry of keys before and after the upgrade. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { readHistory } from '../../../../src/wire/kv/decode.ts';
import { encodeHistory, item } from '../../../../src/wire/kv/encode.ts';
import { CHANGE_EXPIRY, EXPIRIES_MAX } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { bytes, text, UpgradedKv } from '../../../support/upgraded-kv.ts';

const test = suite('machine/kv/records');

test('keys expire in the order of their deadline and then their key, each with its own revision', () => {
  const store = new UpgradedKv();
  store.run([
    item.put(bytes('c'), bytes(''), 5),
    item.put(bytes('b'), bytes(''), 9),
    item.put(bytes('a'), bytes(''), 9),
  ]);
  assert.is(store.machine.dueMs(), 5);
  store.machine.elapse(9);
  const { changes } = readHistory(store.calls.query(encodeHistory(1)));
  assert.equal(
    changes.map(({ kind, key, revision }) => [kind, text(key), revision]),
    [
      [CHANGE_EXPIRY, 'c', 2],
      [CHANGE_EXPIRY, 'a', 3],
      [CHANGE_EXPIRY, 'b', 4],
    ],
  );
  assert.is(store.machine.dueMs(), Number.POSITIVE_INFINITY);
});

test('one step removes a limited number of expired keys, and the rest are invisible', () => {
  const store = new UpgradedKv();
  const names = Array.from({ length: EXPIRIES_MAX + 3 }, (_, n) => bytes(`k${String(n).padStart(5, '0')}`));
  store.run(names.map((name) => item.put(name, bytes(''), 5)));
  store.machine.elapse(5);
  assert.is(store.machine.dueMs(), 5);
  const last = names.at(-1) as Uint8Array;
  assert.is(kv.decodeReply(store.calls.query(kv.get(last), 5)).status, 'notFound');
  store.machine.elapse(5);
  assert.is(store.machine.dueMs(), Number.POSITIVE_INFINITY);
});

test('before the upgrade, expiry takes no revision and changes no reply', () => {
  const [machine, other] = [new KvMachine(), new KvMachine()];
  const [calls, expected] = [new MachineCalls(machine), new MachineCalls(other)];
  const both = (command: Uint8Array, at: number): void =>
    assert.equal(calls.apply(command, at), expected.apply(command, at));
  both(kv.put('a', 'x', 5), 0);
  both(kv.put('b', 'x', 5), 0);
  assert.is(machine.dueMs(), 5);
  machine.elapse(5);
  assert.is(machine.dueMs(), Number.POSITIVE_INFINITY);
  both(kv.delete('a'), 5);
  both(kv.compareAndSwap('b', 0, 'y'), 5);
  both(kv.put('c', 'x'), 5);
});

test.run();
