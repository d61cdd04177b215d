/** Options that cannot take effect get the same warning in a single machine and in a kind. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { combineMachines } from '../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { definitionWarnings } from '../../../src/machine/definition/ignored-options.ts';
import type { AnyDefinition } from '../../../src/machine/definition/machine-definition.ts';

const test = suite('machine/ignored-options');

type Defined = { definition: unknown };
const run = () => {};
const store = (more: object): Defined => defineMachine({ state: 'store', apply: { run }, query: run, ...more });
const plain = (more: object): Defined => defineMachine({ init: () => 0, apply: { run }, query: run, ...more });
const combine = (kind: Defined, more: object = {}): Defined =>
  combineMachines({ name: 'shop', version: 4, kinds: { 'a:': kind, 'b:': store({}) }, ...more } as never);
const warningsOf = ({ definition }: Defined): string[] => definitionWarnings(definition as AnyDefinition);

function assertWarns(machine: Defined, start: string): void {
  assert.equal(
    warningsOf(machine).map((text) => text.slice(0, start.length)),
    [start],
  );
}

test('a single machine and a kind get the same warning', () => {
  class Handlers {
    run() {}
  }
  const cases: [object, string][] = [
    [{ onMessage: run }, 'has onMessage: [Function: run], which must be a table'],
    [{ onMessage: { ask: 1 } }, 'has onMessage.ask: 1, which must be a function'],
    [{ onMessage: { run } }, 'has onMessage.run, which never runs'],
    [{ onMessage: { *ask() {} } }, 'has a generator as onMessage.ask'],
    [{ onMessage: new Map([['ask', run]]) }, 'has onMessage: Map'],
    [{ apply: new Handlers() }, 'has apply: Handlers {}, but only own properties count'],
    [{ onTimer: { bell: run } }, 'has onTimer: { bell: [Function: run] }, which must be a function'],
    [{ *onReturn() {} }, 'has a generator as onReturn'],
    [{ mayGrow: async () => false }, 'has an async mayGrow'],
    [{ mayGrow: false }, 'has mayGrow: false, which must be a function'],
    [{ requiredVersion: 2 }, 'has requiredVersion: 2, which must be a function'],
    [{ transactions: 'true' }, "has transactions: 'true', which is ignored"],
    [{ indexes: 'all' }, "has indexes: 'all', which must map names"],
    [{ indexes: { all: { by: run } } }, 'has indexes.all, which is ignored'],
    [{ indexes: { all: null } }, 'has indexes.all, which is ignored'],
    [{ indexes: { all: { of: 'v', by: 'due' } } }, "has indexes.all.by: 'due', which must be a function"],
    [{ indexes: [{ of: 'v' }] }, 'has indexes: [ [Object] ], which must map names'],
    [{ indexes: { all: { of: '*/x' } } }, "has indexes.all.of: '*/x', but only a final * is a wildcard"],
    [{ indexes: { all: { of: 'a*b*' } } }, "has indexes.all.of: 'a*b*', but only a final * is a wildcard"],
    [{ indexes: { all: { of: 'v', unique: true } } }, 'has indexes.all.unique, which is ignored'],
    [{ since: 2 }, 'has since, which is ignored there. Pass it to combineMachines'],
    [{ until: 2 }, 'has until, which is ignored there. Pass it to combineMachines'],
    [{ exportByKey: run }, "has exportByKey, which a machine with state: 'store' does not use"],
    [{ index: {} }, "has 'index', which is not an option. Use indexes"],
    [{ onMessages: {} }, "has 'onMessages', which is not an option. Use onMessage"],
    [{ transaction: true }, "has 'transaction', which is not an option. Use transactions"],
  ];
  for (const [options, text] of cases) {
    assertWarns(store(options), `The machine ${text}`);
    assertWarns(combine(store(options)), `The kind 'a:' ${text}`);
  }
});

test('what combineMachines refuses is a warning for a single machine', () => {
  const cases: [object, string][] = [
    [{ apply: run, onMessage: { ask: run } }, 'has onMessage, so its apply must be a table'],
    [{ onMessage: { async ask() {} } }, 'has an async onMessage.ask'],
    [{ migrate: run }, 'has migrate'],
  ];
  for (const [options, text] of cases) {
    assertWarns(store(options), `The machine ${text}`);
    assert.throws(() => combine(store(options)), new RegExp(`the kind 'a:' ${text}`));
  }
});

test('a plain state has none of the options that need the store', () => {
  for (const [option, value] of Object.entries({ onMessage: {}, onReturn: run, indexes: {}, transactions: true }))
    assertWarns(plain({ [option]: value }), `The machine has ${option}, which needs state: 'store'`);
  assertWarns(plain({ ontimer: run }), "The machine has 'ontimer', which is not an option. Use onTimer");
});

test('a migration that can never run is named', () => {
  assertWarns(store({ migrations: { 1: run } }), 'The machine has migrations but no version');
  assertWarns(store({ version: 1, migrate: run, migrations: {} }), 'The machine has migrate, so');
  const versions = { since: { 'a:': 2 }, until: { 'a:': 3 } };
  for (const step of [1, 4])
    assertWarns(combine(store({ migrations: { [step]: run } }), versions), `The kind 'a:' has migrations.${step},`);
  assert.equal(warningsOf(combine(store({ migrations: { 2: run, 3: run } }), versions)), []);
});

test('options that take effect, absent ones and helpers get no warning', () => {
  const all = store({
    ...{ name: 'all', version: 4, transactions: true, migrations: { *2() {} }, helper: run, until: run },
    ...{ onMessage: Object.create(null), onTimer: run, onReturn: run, mayGrow: run, requiredVersion: run },
    indexes: { all: { of: 'v' }, sorted: { of: 'v*', by: run } },
  });
  const machines = [
    all,
    combine(all, { transactions: true }),
    store({ apply: {}, transactions: false, onTimer: undefined, migrations: {} }),
    plain({ exportByKey: run, importByKey: run, transactions: false, index: 0 }),
  ];
  assert.equal(machines.flatMap(warningsOf), []);
});

test.run();
