/** `simulate` finds an export that loses a part of the state. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/index.ts';
import { simulate } from '../../../src/testing/index.ts';

const test = suite('testing/check-export');

interface State {
  total: number;
  counts: Record<string, number>;
}

function run(importByKey?: (state: State, key: string, count: number) => void): Promise<string> {
  const machine = defineMachine({
    init: (): State => ({ total: 0, counts: {} }),
    apply(state, key: string) {
      state.counts[key] = (state.counts[key] ?? 0) + 1;
      return ++state.total;
    },
    query: (state) => state.total,
    exportByKey: (state) => Object.entries(state.counts),
    ...(importByKey && { importByKey }),
  });
  return simulate(machine, { command: (random) => random.pick(['a', 'b']), seeds: 1, faults: [] }).then(
    () => 'passed',
    (error: Error) => error.message,
  );
}

test('a complete export passes, and one that loses a total or lacks its import fails', async () => {
  const copy = (state: State, key: string, count: number): void => {
    state.counts[key] = count;
  };
  const complete = (state: State, key: string, count: number): void => {
    copy(state, key, count);
    state.total += count;
  };
  assert.is(await run(complete), 'passed');
  assert.match(await run(copy), /turn the state \{ total: 1, .* into \{ total: 0,/);
  assert.match(await run(), /only one of exportByKey and importByKey/);
});

test.run();
