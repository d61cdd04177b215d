/** The kv machine keeps a history without values for the queries that ask for it, and for no others. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { readChanges } from '../../../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeChanges, encodeKeyChanges, encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { CHANGE_HELD, CHANGES_WITH_HELD, KV_VERSION_LATEST, RANGE_KEYS } from '../../../../src/wire/kv/layout.ts';
import { KV_NOT_FOUND, KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

const ALL = [{ from: new Uint8Array(), to: new Uint8Array() }];
const LARGE = new Uint8Array(900_000);

function openStore() {
  const machine = new KvMachine();
  const calls = new MachineCalls(machine);
  calls.apply(encodeUpgrade(KV_VERSION_LATEST));
  return {
    machine,
    calls,
    put: (key: string, value = LARGE) => calls.apply(encodeAtomic([], [item.put(bytes(key), value)])),
    keysAfter: (after: number, skip = 0) => readChanges(calls.query(encodeKeyChanges(after, skip, ALL))),
    image: () => Array.from(machine.snapshot(), (chunk) => Buffer.from(chunk)),
  };
}

const test = suite('kv key history');

test('large values leave no gap in the keys of the machine, whose image and other replies stay the same', () => {
  const [store, other] = [openStore(), openStore()];
  for (const { put } of [store, other]) put('early');
  const { revision } = store.keysAfter(0);
  for (const { calls, put } of [store, other]) {
    calls.apply(encodeAtomic([], [item.put(bytes('a'), bytes('1')), item.delete(bytes('early'))]));
    for (let n = 0; n < 6; n++) put('b');
  }
  const page = store.keysAfter(revision, 1);
  assert.equal(
    [page.status, page.changes.map(({ key }) => Buffer.from(key).toString())],
    [KV_OK, ['early', ...'bbbbbb']],
  );
  assert.is(store.keysAfter(revision - 1).status, KV_NOT_FOUND, 'the keys begin at the first query');
  for (const query of [encodeChanges(revision, 0, ALL, RANGE_KEYS), encodeChanges(revision, 0, ALL)])
    assert.equal(store.calls.query(query), other.calls.query(query));
  assert.ok(Buffer.concat(store.image()).equals(Buffer.concat(other.image())));
  for (const _step of store.machine.restore(other.image()));
  assert.is(store.keysAfter(revision).status, KV_NOT_FOUND, 'a restore may have skipped changes');
});

test('the machine keeps 1 MiB of keys', () => {
  const { put, keysAfter } = openStore();
  const { revision } = keysAfter(0);
  for (let n = 0; n < 1100; n++) put('{'.repeat(1008), LARGE.subarray(0, 4096));
  assert.equal([keysAfter(revision + 75).status, keysAfter(revision + 76).status], [KV_NOT_FOUND, KV_OK]);
});

test('keys without a hash tag leave no gap in the machine, unless a query skips changes', () => {
  const { put, keysAfter } = openStore();
  const { revision } = keysAfter(0);
  for (let n = 0; n < 1100; n++) put('k'.repeat(1008), LARGE.subarray(0, 4096));
  assert.equal([keysAfter(revision).status, keysAfter(revision, 1).status], [KV_OK, KV_NOT_FOUND]);
});

test('a held value is reported to subscriptions and transactions, but not to the queries of a watch', () => {
  const { machine, calls, put, keysAfter } = openStore();
  put('early');
  const { revision, history } = machine.records;
  const after = revision[0]++;
  history?.add(CHANGE_HELD, revision[0], new Int32Array(bytes('{k}v').slice().buffer), 0, 4, 0, 0);
  const pages = [0, RANGE_KEYS, RANGE_KEYS | CHANGES_WITH_HELD].map((flags) =>
    readChanges(calls.query(encodeChanges(after, 0, ALL, flags))),
  );
  assert.equal(
    [...pages, keysAfter(after)].map(({ changes, next }) => [changes.length, next.after]),
    [0, 0, 1, 1].map((count) => [count, after + 1]),
  );
});

test.run();
