/** `simulate` names a query that changes the state, and accepts the upgrades that a cluster accepts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import type { StoreState, StoreView } from '../../../src/machine/definition/store-state.ts';
import { type Random, simulate } from '../../../src/testing/simulate.ts';

const test = suite('testing/simulate-changes');
const outcomeOf = (run: Promise<unknown>): Promise<string> =>
  run.then(
    () => 'it passed',
    (error: Error) => error.message,
  );

test('a query that changes the state is named, and one that sorts a copy passes', async () => {
  const jobs = defineMachine<number, string | null, unknown, { jobs: number[] }>({
    init: () => ({ jobs: [] }),
    apply: (state, job) => state.jobs.push(job),
    query: (state, query) => (query === 'top' ? state.jobs : structuredClone(state).jobs).sort()[0],
  });
  const options = { seeds: 2, command: ({ integer }: Random) => integer(1, 9) };
  assert.is(await outcomeOf(simulate(jobs, options)), 'it passed');
  const outcome = await outcomeOf(simulate(jobs, { ...options, query: () => 'top' }));
  assert.match(outcome, "query changed the state when it answered 'top'");
});

test('each handler of a table of queries is tried by default', async () => {
  const counting = defineMachine({
    init: () => ({ reads: 0 }),
    apply: { add: () => 0 },
    query: { peek: (state) => state.reads, count: (state) => ++state.reads },
  });
  const outcome = await outcomeOf(simulate(counting, { seeds: 1, command: () => ({ type: 'add' as const }) }));
  assert.match(outcome, "answered { type: 'count' }");
});

test('an upgrade may add a type and reorder writes, but not change them early', async () => {
  const writing = (names: string) => (state: StoreState) => {
    for (const name of names) state.put(name, 1);
  };
  const common = { state: 'store', query: () => 0 } as const;
  const upgradeFrom = defineMachine({ ...common, version: 1, apply: { pair: writing('ab') } });
  const upgrade = (names: string): Promise<string> => {
    const next = defineMachine({
      ...common,
      version: 2,
      requiredVersion: ({ type }: { type: string }) => (type === 'fee' ? 2 : 1),
      apply: { pair: writing(names), fee: writing('f') },
    });
    const command = ({ pick }: Random) => ({ type: pick(['pair', 'fee'] as const) });
    return outcomeOf(simulate(next, { seeds: 8, upgradeFrom, command }));
  };
  assert.is(await upgrade('ba'), 'it passed');
  assert.match(await upgrade('bc'), /differ between version/);
});

test('a timer that writes the new shape early is found, although the migration evens that out', async () => {
  const holds = (version: number, newFrom: number) =>
    defineMachine({
      state: 'store',
      version,
      migrations: version < 2 ? {} : { 2: (state) => state.put('status', 'lapsed') },
      apply: (_state, _command: null, { key, setTimer }) => setTimer(key + Math.random(), 1),
      onTimer: (state, _timer, context) => state.put('status', context.version < newFrom ? 'expired' : 'lapsed'),
      query: () => 0,
    });
  const options = { seeds: 3, upgradeFrom: holds(1, 2), command: () => null };
  assert.is(await outcomeOf(simulate(holds(2, 2), options)), 'it passed');
  assert.match(await outcomeOf(simulate(holds(2, 1), options)), /^The effects of timers differ between version/);
});

test('a plain state that takes the new shape early is found, although the migration evens that out', async () => {
  type Lots = { fee?: number }[];
  const auction = (version: number, early?: 'apply' | 'onTimer') => {
    const add = (lots: Lots, isNew: boolean): number => lots.push(isNew ? { fee: 1 } : {});
    return defineMachine<null, null, unknown, Lots>({
      version,
      init: () => [],
      migrations: version < 2 ? {} : { 2: (lots) => lots.map(() => ({ fee: 1 })) },
      apply(lots, _command, context) {
        context.setTimer(String(lots.length), 1);
        return add(lots, context.version > 1 || early === 'apply');
      },
      onTimer: (lots, _timer, context) => void add(lots, context.version > 1 || early === 'onTimer'),
      query: () => 0,
    });
  };
  const options = { seeds: 3, upgradeFrom: auction(1), command: () => null };
  assert.is(await outcomeOf(simulate(auction(2), options)), 'it passed');
  assert.match(await outcomeOf(simulate(auction(2, 'apply'), options)), /^The states after command \d+ differ between/);
  assert.match(await outcomeOf(simulate(auction(2, 'onTimer'), options)), /^The states after timers differ between/);
});

test('the invariant sees the key of each timer that fires in one batch', async () => {
  const WEEK_MS = 7 * 86_400_000;
  const lending = defineMachine({
    state: 'store',
    apply(_state, _command: null, { sender, send, setTimer }) {
      setTimer('due', WEEK_MS + (sender === undefined ? 0 : WEEK_MS));
      if (sender === undefined) send('lender', null);
    },
    onTimer: (state, _timer, { key }) => state.put('balance', key === 'lender' ? 1 : -1),
    query: () => 0,
  });
  const invariant = (state: StoreView): boolean => (state.get('balance') ?? 0) >= 0;
  const outcome = await outcomeOf(simulate(lending, { seeds: 2, command: () => null, invariant }));
  assert.match(outcome, /^The invariant returned false/);
});

test.run();
