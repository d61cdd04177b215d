/**
 * The simulator's comparison of machines: differences are detected, and an exception ends the run instead of stopping a
 * shard.
 */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';
import { WatchedMachines } from '../../../src/testing/watched-machine.ts';
import { MachineCalls } from '../../support/machine-calls.ts';

const bytes = (value: unknown): Uint8Array => new TextEncoder().encode(JSON.stringify(value));

/** Returns two replicas of an adding machine. Each command is applied to both. */
function pair(init: () => { sum: number }, invariant?: (state: unknown) => void) {
  const adding = defineMachine<number, null, number, { sum: number }>({
    init,
    apply(state, by) {
      if (by === 0) throw refusal('ZERO', 'nothing to add');
      return (state.sum += by);
    },
    query: ({ sum }) => sum,
  });
  const watched = new WatchedMachines(adding, invariant);
  const replicas = [0, 1].map((replicaIndex) => new MachineCalls(watched.create({ groupId: 0, replicaIndex })));
  const apply = (by: number): string | undefined => {
    for (const replica of replicas) replica.apply(bytes(by), 0);
    return (watched.failure?.cause as Error | undefined)?.message;
  };
  return { watched, apply };
}

const test = suite('testing/watched-machine');

test('replicas that agree pass', () => {
  const { watched, apply } = pair(() => ({ sum: 0 }));
  assert.is(apply(3), undefined);
  watched.compareStates();
});

test('differing replies and states are detected, and a reply is identified by its command number', () => {
  const states: { sum: number }[] = [];
  const { watched, apply } = pair(() => states[states.push({ sum: 0 }) - 1]);
  states[0].sum = 1;
  assert.throws(() => watched.compareStates(), /the state at the end differs/);
  assert.match(String(apply(3)), /^the reply to command 1 differs between replicas/);
});

test("an exception from the machine or the invariant becomes the run's failure", () => {
  assert.is(pair(() => ({ sum: 0 })).apply(0), 'nothing to add');
  const refuse = (): void => {
    throw new Error('too much');
  };
  assert.is(pair(() => ({ sum: 0 }), refuse).apply(1), 'too much');
});

test.run();
