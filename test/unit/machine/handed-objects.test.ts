/**
 * Lists the enumerable fields of every object that Synod hands to a machine. A reply or a stored value can hold them, so
 * a change makes replicas of two releases diverge, and an old log replay differently.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { combineMachines } from '../../../src/machine/combine-machines.ts';
import {
  type ApplyContext,
  defineMachine,
  type ReturnedMessage,
  type StoreContext,
} from '../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../src/machine/definition/store-state.ts';
import { checkExport } from '../../../src/testing/check-export.ts';
import { MessageShard } from '../../support/message-shards.ts';

const test = suite('machine: the objects that a machine receives');

const COMMAND = 'logTimeMs random version options key setTimer cancelTimer';
const STORE_COMMAND = `${COMMAND} send enqueue sender`;
const QUERY = 'logTimeMs version options key';

function recorder() {
  const seen: Record<string, string[]> = {};
  const fieldsOf = (object: unknown): string => {
    const names = [];
    for (const name in object as object) names.push(name);
    return [...names, ...Object.getOwnPropertySymbols(object).map(String)].join(' ');
  };
  const note = (where: string, ...objects: unknown[]): void => {
    seen[where] = objects.map(fieldsOf);
  };
  return { seen, note };
}

function run(machine: never): MessageShard {
  const shard = new MessageShard(machine, 0, 1).withLatestRules();
  shard.propose('ann', { type: 'begin' });
  shard.logTimeMs += 10;
  shard.apply();
  shard.read('ann');
  shard.switchTo(1);
  return shard;
}

test('a store-backed machine', () => {
  const { seen, note } = recorder();
  const definition = {
    version: 1,
    state: 'store',
    apply: {
      begin(state: StoreState, _command: unknown, context: StoreContext) {
        state.put('n', 1);
        note('apply', state, context, state.list()[0]);
        context.setTimer('bell', 1);
        context.send('bob', { type: 'refuse' });
      },
    },
    onMessage: {
      refuse(state: unknown, _command: unknown, context: unknown) {
        note('onMessage', state, context);
        throw new Error('No.');
      },
    },
    onReturn: (state: unknown, returned: ReturnedMessage, context: unknown) =>
      note('onReturn', state, returned, returned.error, context),
    onTimer: (...given: unknown[]) => note('onTimer', ...given),
    query: (state: unknown, _query: unknown, context: unknown) => note('query', state, context),
    indexes: { all: { of: 'n', by: (_value: unknown, place: unknown) => void note('by', place) } },
  };
  const migrations = { 1: (state: unknown, context: unknown) => note('migrations', state, context) };
  const shard = run(defineMachine({ ...definition, migrations } as never) as never);
  shard.relayTo(shard);
  shard.relayTo(shard);
  shard.machine.indexes?.step();
  assert.equal(seen, {
    apply: ['', STORE_COMMAND, 'key value'],
    onMessage: ['', STORE_COMMAND],
    onReturn: ['', 'to command error', 'code', STORE_COMMAND],
    onTimer: ['', 'name value', STORE_COMMAND],
    query: ['', QUERY],
    by: ['key name'],
    migrations: ['', 'version options key'],
  });
});

test('with partitions, a copy of a context has the partition', () => {
  const copies = (_state: unknown, _input: unknown, context: { partition?: string | undefined }) => {
    const [copy, frozen] = [{ ...context }, Object.freeze(context)];
    return [Object.keys(copy).join(' '), copy.partition, frozen.partition];
  };
  const kinds = { '': defineMachine({ state: 'store', apply: copies, query: copies }) };
  const machine = combineMachines({ name: 'copies', version: 1, transactions: 'partitioned', kinds });
  const shard = new MessageShard(machine as never, 0, 1).withLatestRules();
  assert.equal(shard.propose('{acme}ann', 1), [`${STORE_COMMAND} partition`, 'acme', 'acme']);
  assert.equal(shard.read('{acme}ann'), [`${QUERY} partition`, 'acme', 'acme']);
});

test('a machine with a plain state', () => {
  const { seen, note } = recorder();
  const keeping =
    (where: string) =>
    (state: unknown, ...rest: unknown[]) => {
      note(where, rest.at(-1));
      return state;
    };
  const definition = {
    version: 1,
    init: (context: unknown) => keeping('init')({}, context),
    apply(_state: unknown, _command: unknown, context: ApplyContext) {
      note('apply', context);
      context.setTimer('bell', 1);
    },
    onTimer: (_state: unknown, timer: unknown, context: unknown) => note('onTimer', timer, context),
    query: keeping('query'),
    exportByKey: (...given: [unknown, unknown]) => [['ann', keeping('exportByKey')(...given)]],
    importByKey: keeping('importByKey'),
  };
  run(defineMachine({ ...definition, migrations: { 1: keeping('migrations') } } as never) as never);
  checkExport(definition as never, {}, undefined);
  assert.equal(seen, {
    init: ['version options'],
    apply: [COMMAND],
    onTimer: ['name value', COMMAND],
    query: [QUERY],
    migrations: ['version options'],
    exportByKey: ['version options'],
    importByKey: ['version options shiftMs'],
  });
});

test('a machine that returns its state replies with an empty object', () => {
  const apply = (state: StoreState, n: number) => {
    state.put('n', n);
    return state;
  };
  assert.equal(new MessageShard(defineMachine({ state: 'store', apply, query: () => null }), 0).propose('ann', 1), {});
});

test.run();
