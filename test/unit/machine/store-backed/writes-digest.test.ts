import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL, RULES_08 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('machine/store-backed/writes-digest');

type Write = [name: string, value?: unknown, ttlMs?: number];

const machine = defineMachine({
  state: 'store',
  query: () => 0,
  apply(state, writes: Write[]) {
    state.get('a');
    for (const [name, value, ttlMs] of writes) {
      if (value === undefined) state.delete(name);
      else state.put(name, value, ttlMs === undefined ? {} : { ttlMs });
    }
  },
});

/** After `earlier` commands, the look-ahead knows the name 'a'. */
function digestOf(level: number, key: string, writes: Write[], earlier = 0): number | undefined {
  const replica = new AppliedMachine(machine);
  replica.raiseRules(level);
  for (let i = 0; i < earlier; i++) replica.propose('other', []);
  replica.propose(key, writes);
  return replica.writesDigests[0];
}

for (const level of [RULES_08, LATEST_LEVEL]) {
  test(`at level ${level}, it covers the key, the name, the kind, the value and the time to live`, () => {
    const others: Write[][] = [
      [['a', 1]],
      [['b', 1]],
      [['a', 2]],
      [['a']],
      [['a', 1, 5]],
      [['a', 1, 2 ** 32 + 5]],
      [
        ['a', 1],
        ['b', 2],
      ],
      [
        ['a', 2],
        ['b', 1],
      ],
    ];
    const digests = [digestOf(level, 'bob', [['a', 1]]), ...others.map((writes) => digestOf(level, 'ann', writes))];
    assert.is(new Set(digests).size, digests.length);
  });

  test(`at level ${level}, it depends neither on the order of the writes nor on the look-ahead`, () => {
    const writes = Array.from({ length: 80 }, (_, n): Write => [n === 70 ? 'a' : `name-${n}`, n]);
    for (const earlier of [0, 100])
      assert.is(digestOf(level, 'ann', writes.toReversed(), earlier), digestOf(level, 'ann', writes));
  });
}

test.run();
