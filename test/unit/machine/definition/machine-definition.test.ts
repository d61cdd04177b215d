/** Definitions whose migration would be skipped, or would replace the state, are refused before a switch is logged. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type AnyDefinition, checkDefinition } from '../../../../src/machine/definition/machine-definition.ts';

const test = suite('machine/definition/machine-definition');

function* convert() {
  yield;
}
const check = (options: object) => () =>
  checkDefinition({ version: 2, apply: () => 0, query: () => 0, ...options } as unknown as AnyDefinition);

test('only a step of a store-backed machine may be a generator', () => {
  assert.not.throws(check({ state: 'store', migrations: { 2: convert } }));
  assert.throws(check({ state: 'store', migrate: convert }), /migrate is a generator/);
  assert.throws(check({ init: () => 0, migrate: convert }), /migrate is a generator/);
  assert.throws(check({ init: () => 0, migrations: { 2: convert } }), /migrations\.2 is a generator/);
});

test.run();
