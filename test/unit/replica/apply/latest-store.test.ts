/** From LATEST_STORE_FROM on, a shard has the latest store, whichever calls it has had. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_STORE_FROM, RULES_13 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { readHistory, readInfo } from '../../../../src/wire/kv/decode.ts';
import { encodeHistory, encodeInfo } from '../../../../src/wire/kv/encode.ts';
import { KV_VERSION_LATEST, sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';
import { runSteps } from '../../../support/run-steps.ts';

const test = suite('replica/apply, the latest store');

const codes = defineMachine({
  state: 'store',
  apply: (state, code: string) => state.put('code', code, { ttlMs: 4000 }),
  query: (state) => state.get('code') ?? null,
});
const plain = defineMachine({ init: () => ({}), apply() {}, query: () => 0 });

const marked = (payload: Uint8Array): Uint8Array => Uint8Array.of(...sidecarPrefix(), ...payload);

function ask({ applier }: AppliedMachine, query: Uint8Array): Uint8Array {
  const bytes = marked(query);
  applier.queries.run(bytes, new Int32Array(bytes.buffer), 0, bytes.length, Number.MAX_SAFE_INTEGER);
  return applier.queries.bytes.slice(0, applier.queries.length);
}

const versionOf = (replica: AppliedMachine): number => readInfo(ask(replica, encodeInfo())).version;

function replicaAt(rules: number, machine: typeof codes | typeof plain = codes): AppliedMachine {
  const replica = new AppliedMachine(machine, {}, machine === codes ? { kind: 'store' } : {});
  replica.raiseRules(rules);
  return replica;
}

test('the time to live of a shard that only a machine writes counts downtime, but not in a log of 0.13', () => {
  const codeAfterStop = (rules: number): unknown => {
    const replica = replicaAt(rules);
    replica.propose('ann', '4711');
    replica.restart(codes);
    replica.downtimeMs = replica.downMsMax = 8000;
    replica.apply();
    return replica.read('ann');
  };
  assert.equal([RULES_13, LATEST_STORE_FROM].map(codeAfterStop), ['4711', null]);
});

test('a store of 0.13 is raised by the first batch under the new rules, and keeps its values', () => {
  const replica = replicaAt(RULES_13);
  replica.propose('ann', '4711');
  replica.raiseRules(LATEST_STORE_FROM);
  assert.is(versionOf(replica), 2);
  replica.apply();
  assert.equal([versionOf(replica), replica.read('ann')], [KV_VERSION_LATEST, '4711']);
});

test('a store that a raw command creates has a history from that command on, in which a deletion has a revision', () => {
  const replica = replicaAt(LATEST_STORE_FROM, plain);
  replica.apply(marked(kv.put('a', 'x')), marked(kv.delete('a')));
  assert.is(versionOf(replica), KV_VERSION_LATEST);
  assert.equal(
    readHistory(ask(replica, encodeHistory(0))).changes.map(({ revision }) => revision),
    [1, 2],
  );
});

test('a replica that falls back to an image of 0.13 replays its log with the old store', () => {
  const replica = replicaAt(RULES_13, plain);
  const image = Array.from({ [Symbol.iterator]: () => replica.applier.image() }, (chunk) => chunk.slice());
  replica.raiseRules(LATEST_STORE_FROM);
  replica.apply();
  runSteps(replica.applier.restore(image.values()));
  replica.apply(marked(kv.put('a', 'x')));
  assert.is(versionOf(replica), 1);
});

test.run();
