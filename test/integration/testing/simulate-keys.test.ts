/** `simulate` with many routing keys and kinds. */
import { once } from 'node:events';
import { setImmediate } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  combineMachines,
  defineMachine,
  type IndexTable,
  refusal,
  type StoreState,
  type StoreView,
} from '../../../src/index.ts';
import { type Random, simulate } from '../../../src/testing/index.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';

const test = suite('simulate across keys');

const failureOf = (run: Promise<unknown>): Promise<string> => run.then(() => 'passed').catch(({ message }) => message);
const count = (state: StoreState, name: string): void => state.put(name, (state.get(name) ?? 0) + 1);
const total = (states: ReadonlyMap<string, StoreView>): number =>
  [...states.values()].reduce((sum, state) => sum + state.get('n'), 0);

const source = defineMachine({
  state: 'store',
  apply: {
    emit(state, _command: object, { send }) {
      count(state, 'n');
      send('sink:1', { type: 'take', n: state.get('n') });
    },
    race(_state, _command: object, { send }) {
      send('sink:1', { type: 'mark', name: 'direct' });
      send('source:between', { type: 'pass' });
    },
    loop: (_state, command: object, { key, send }) => send(key, command),
  },
  onMessage: { pass: (_state, _command, { send }) => send('sink:1', { type: 'mark', name: 'passed' }) },
  query: () => null,
});
const sink = defineMachine({
  state: 'store',
  apply: {},
  onMessage: {
    take(state, { n }: { n: number }, { sender }) {
      for (const name of ['n', sender]) count(state, name);
      state.put('isInOrder', state.get(sender) === n);
    },
    mark: (state, { name }: { name: string }) => count(state, name),
  },
  query: () => null,
});
const machine = combineMachines({ name: 'flow', version: 1, kinds: { 'source:': source, 'sink:': sink } });
const call = ({ integer }: Random) => [`source:${integer(1, 3)}`, { type: 'emit' }] as const;

test("each sender's messages arrive once and in order, and settled never sees one in transit", async () => {
  const [keys, totals] = [new Set<string>(), new Set<number>()];
  await simulate(machine, {
    seeds: 10,
    call,
    invariant: (state, key) => keys.add(key) && state.get('isInOrder') !== false,
    settled: (states) => totals.add(total(states('sink:'))) && total(states('source:')) === total(states('sink:')),
  });
  assert.equal([...keys].sort(), ['sink:1', 'source:1', 'source:2', 'source:3']);
  assert.ok(totals.size > 5);
});

test('a message is overtaken by one that another key sends later, and the failure lists the keys', async () => {
  const run = simulate(machine, {
    faults: [],
    call: () => ['source:1', { type: 'race' }],
    invariant: (state) => (state.get('passed') ?? 0) <= (state.get('direct') ?? 0),
  });
  assert.match(await failureOf(run), /invariant returned false.\nafter\n {2}\["source:1",\{"type":"race"\}\]/);
});

test('settled fails a run if it is false or asynchronous, or if messages never end', async () => {
  const failure = (settled: (states: (prefix: string) => unknown) => unknown) =>
    failureOf(simulate(machine, { seeds: 1, call, settled }));
  assert.match(await failure(() => false), /settled returned false/);
  assert.match(await failure(() => Promise.reject(new Error('late'))), /must be synchronous/);
  assert.match(await failure((states) => states('sinks:')), /matches none of the kinds/);
  const endless = simulate(machine, {
    seeds: 1,
    replicas: 1,
    call: () => ['source:1', { type: 'loop' }],
    settled() {},
  });
  assert.match(await failureOf(endless), /endless loop/);
});

test('an async invariant fails the run', async () => {
  const plain = defineMachine({ init: () => ({}), apply: (_state, n: number) => n, query() {} });
  for (const invariant of [async () => false, () => Promise.reject(new Error('late'))])
    assert.match(await failureOf(simulate(plain, { seeds: 1, command: () => 1, invariant })), /must be synchronous/);
});

test('the invariant of a plain state gets the key too', async () => {
  const plain = defineMachine({ init: () => ({}), apply: (_state, n: number) => n, query() {} });
  const keys = new Set<string>();
  await simulate(plain, { seeds: 1, call: () => ['ann', 1], invariant: (_state, key) => keys.add(key) });
  assert.equal([...keys], ['ann']);
});

test('an index that matches nothing is reported, and one that leaves a value out fails the run', async () => {
  const run = (indexes: IndexTable) =>
    simulate(defineMachine({ state: 'store', apply: (state, n: number) => state.put('n', n), query() {}, indexes }), {
      seeds: 2,
      command: () => 1,
    });
  const warned = once(process, 'warning');
  assert.equal((await run({ right: { of: 'n' }, typo: { of: 'm' } })).unmatchedIndexes, ['typo']);
  assert.match((await warned)[0].message, /'typo' never matched/);
  assert.match(await failureOf(run({ broken: { of: 'n', by: (n) => [n.missing.field] } })), /broken/);
});

test('an exception that looks like a bug is warned about once, with its place, and a refusal is not', async () => {
  const apply = {
    refuse() {
      throw refusal('NO');
    },
    crash: (state: StoreState) => state.get<{ field: number }>('missing')!.field,
  };
  // The warnings of earlier tests are emitted first.
  await setImmediate();
  const warnings: string[] = [];
  const collect = ({ message }: Error) => warnings.push(message);
  process.on('warning', collect);
  const outcome = await simulate(defineMachine({ state: 'store', apply, query() {} }), {
    seeds: 3,
    command: ({ pick }) => ({ type: pick(['refuse', 'crash'] as const) }),
  })
    .catch(String)
    .finally(() => process.off('warning', collect));
  assert.match(String(outcome), /refused all \d+ commands/);
  assert.is(warnings.length, 1);
  assert.match(warnings[0], /looks like a bug.*TypeError.*simulate-keys\.test/s);
});

test('a forgotten transactions: true is warned about once', async () => {
  const machine = defineMachine({ state: 'store', apply: (_state, _command, { call }) => call('bob', 0), query() {} });
  const shown = await processWarningsOf(() => simulate(machine, { seeds: 3, call: () => ['ann', 0] }).catch(String));
  assert.is(shown.length, 1);
  assert.match(shown[0], 'lacks the option transactions: true');
});

test('a query that simulate has guessed may throw without a warning', async () => {
  const counters = defineMachine({
    init: () => new Map<string, number>(),
    apply: (counts, name: string) => counts.set(name, 1).size,
    query: (counts, { name }: { name: string }) => counts.get(name),
  });
  assert.equal(await processWarningsOf(() => simulate(counters, { seeds: 1, command: () => 'ann' })), []);
});

test('exceptions whose texts all differ cause no more warnings than in a cluster', async () => {
  const parser = defineMachine({ state: 'store', apply: (_state, text: string) => Number(BigInt(text)), query() {} });
  const warnings = await processWarningsOf(() =>
    simulate(parser, {
      seeds: 5,
      command: ({ pick }) => Array.from({ length: 6 }, () => pick([...'ghijk'])).join(''),
    }).catch(String),
  );
  assert.is(warnings.length, 16);
});

test('a wrong generator is refused with the remedy', async () => {
  const failure = (options: object) => failureOf(simulate(machine, options as never));
  assert.match(await failure({ call: () => ({ type: 'emit' }) }), /must return \[key, command\].*type: 'emit'/);
  assert.match(await failure({ command: () => ({ type: 'emit' }) }), /Replace command with call/);
  assert.match(await failure({ call, command: call }), /either command/);
  assert.match(await failure({ call, settled: true }), /Invalid settled/);
  assert.match(await failure({ call, setled() {} }), /Did you mean settled/);
});

test.run();
