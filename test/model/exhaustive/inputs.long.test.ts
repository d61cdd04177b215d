/** The exhaustive search over the scenarios in which a member's node gives it inputs at any time. */
import { suite } from 'uvu';
import { explore, holds } from './explore-scope.ts';
import { scopeOf } from './scopes.ts';

const test = suite('exhaustive, inputs');

for (const name of ['inputs', 'restore', 'accepted'])
  test(`${name}: the first states are safe, and a member that may not lead stays a follower`, () =>
    holds(explore(scopeOf(name), 20_000)));

test.run();
