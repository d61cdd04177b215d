/** `simulate` names a query that changes the state, and accepts the upgrades that a cluster accepts. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../src/machine/store-transaction.ts';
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

test.run();
