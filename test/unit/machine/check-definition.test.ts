/** A definition with an unknown option, or one that cannot take effect, is refused. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { combineMachines } from '../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { checkWholeMachine } from '../../../src/machine/definition/check-definition.ts';
import type { AnyDefinition } from '../../../src/machine/definition/machine-definition.ts';

const test = suite('machine/definition/check-definition');

type Defined = { definition: unknown };
const run = () => {};
const store = (more: object): Defined => defineMachine({ state: 'store', apply: { run }, query: run, ...more });
const plain = (more: object): Defined => defineMachine({ init: () => 0, apply: { run }, query: run, ...more });
const combine = (kind: Defined, more: object = {}): Defined =>
  combineMachines({ name: 'shop', version: 4, kinds: { 'a:': kind, 'b:': store({}) }, ...more } as never);
const open = ({ definition }: Defined): void => checkWholeMachine(definition as AnyDefinition);

function assertRefuses(call: () => unknown, text: string): void {
  const matches = (error: Error & { code: string }): boolean =>
    error.code === 'ERR_SYNOD_MACHINE_MODULE' && error.message.includes(text);
  assert.throws(call, matches, text);
}

test('a single machine and a kind from another package get the same error', () => {
  class Handlers {
    run() {}
  }
  const cases: [object, string][] = [
    [{ onMessage: run }, 'onMessage must be an object, not [Function: run]'],
    [{ onMessage: { ask: 1 } }, 'onMessage.ask must be a function, not 1'],
    [{ onMessage: { run } }, 'onMessage.run never runs'],
    [{ onMessage: { *ask() {} } }, 'onMessage.ask is a generator'],
    [{ onMessage: { async ask() {} } }, 'onMessage.ask is async'],
    [{ onMessage: new Map([['ask', run]]) }, 'onMessage is Map'],
    [{ apply: run, onMessage: { ask: run } }, 'with onMessage, apply must be a table'],
    [{ apply: new Handlers() }, 'apply is Handlers {}, but only own properties count'],
    [{ onTimer: { bell: run } }, 'onTimer must be a function'],
    [{ *onReturn() {} }, 'onReturn is a generator'],
    [{ mayGrow: async () => false }, 'mayGrow is async'],
    [{ mayGrow: false }, 'mayGrow must be a function, not false'],
    [{ requiredVersion: 2 }, 'requiredVersion must be a function, not 2'],
    [{ transactions: 'true' }, "transactions must be true or false, not 'true'"],
    [{ indexes: 'all' }, "indexes must be an object, not 'all'"],
    [{ indexes: { all: { by: run } } }, 'indexes.all needs the name of a stored value'],
    [{ indexes: { all: null } }, 'indexes.all needs the name of a stored value'],
    [{ indexes: { all: { of: 'v', by: 'due' } } }, "indexes.all.by must be a function, not 'due'"],
    [{ indexes: [{ of: 'v' }] }, 'indexes must be an object, not [ [Object] ]'],
    [{ indexes: { all: { of: '*/x' } } }, "indexes.all.of is '*/x', but only a final * is a wildcard"],
    [{ indexes: { all: { of: 'a*b*' } } }, "indexes.all.of is 'a*b*', but only a final * is a wildcard"],
    [{ indexes: { all: { of: 'v', unique: true } } }, 'indexes.all.unique is not an option'],
    [{ since: 2 }, 'since is an option of combineMachines'],
    [{ until: 2 }, 'until is an option of combineMachines'],
    [{ exportByKey: run }, "a machine with state: 'store' has no exportByKey"],
    [{ index: {} }, 'index is not an option. Use indexes'],
    [{ onMessages: {} }, 'onMessages is not an option. Use onMessage'],
    [{ transaction: true }, 'transaction is not an option. Use transactions'],
    [{ migrate: run }, 'migrate is not an option. The options are'],
  ];
  for (const [options, text] of cases) {
    assertRefuses(() => store(options), `defineMachine: ${text}`);
    const definition = { ...(store({}).definition as object), ...options };
    assertRefuses(() => open({ definition }), text);
    if (!('transactions' in options)) assertRefuses(() => combine({ definition }), `in the kind 'a:': ${text}`);
  }
});

test('the methods of a class count as options', () => {
  class Sums {
    state = 'store' as const;
    apply() {}
    query() {}
  }
  class Migrating extends Sums {
    migrate() {}
  }
  assert.not.throws(() => defineMachine(new Sums()));
  assertRefuses(() => defineMachine(new Migrating()), 'migrate is not an option');
});

test('a plain state has none of the options that need the store', () => {
  for (const [option, value] of Object.entries({ onMessage: {}, onReturn: run, indexes: {}, transactions: true }))
    assertRefuses(() => plain({ [option]: value }), `${option} needs state: 'store'`);
  assertRefuses(() => plain({ ontimer: run }), 'ontimer is not an option. Use onTimer');
  assertRefuses(() => plain({ version: 2, migrations: { *2() {} } }), 'migrations.2 is a generator');
});

test('a migration that can never run is refused', () => {
  const unversioned = store({ migrations: { 1: run } });
  assertRefuses(() => open(unversioned), 'migrations never run without a version');
  const versions = { since: { 'a:': 2 }, until: { 'a:': 3 } };
  for (const step of [1, 4])
    assertRefuses(() => combine(store({ migrations: { [step]: run } }), versions), `'a:' has migrations.${step},`);
  assert.not.throws(() => open(combine(store({ migrations: { 2: run, 3: run } }), versions)));
});

test('options that take effect, and absent ones, are accepted', () => {
  const all = store({
    ...{ name: 'all', version: 4, transactions: true, migrations: { *2() {} } },
    ...{ onMessage: Object.create(null), onTimer: run, onReturn: run, mayGrow: run, requiredVersion: run },
    indexes: { all: { of: 'v' }, sorted: { of: 'v*', by: run } },
  });
  const machines = [
    all,
    combine(all, { transactions: true }),
    store({ apply: {}, transactions: false, onTimer: undefined, migrations: {} }),
    plain({ exportByKey: run, importByKey: run, transactions: false }),
  ];
  for (const machine of machines) assert.not.throws(() => open(machine));
});

test.run();
