/** When the confirmations of reads overlap. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { readSpacingUs } from '../../../src/paxos/read-spacing.ts';
import { makeState } from '../../support/core.ts';

/** Returns the spacing at member 0, given its round trips to the other members. */
function spacing(leader: number, ...roundTripsUs: number[]): number {
  const state = makeState(0, roundTripsUs.length + 1);
  state.leaderHint = leader;
  state.roundTripsUs.set(roundTripsUs, 1);
  return readSpacingUs(state);
}

const test = suite('paxos/read-spacing');

test('X14: confirmations do not overlap alone, on one host, or before the links are measured', () => {
  assert.equal([spacing(0), spacing(0, 999, 80_000), spacing(1, 999, 80_000), spacing(-1, 0, 0)], [0, 0, 0, 0]);
});

test("X14: they are an eighth of the round trip to the leader or to a quorum's last member apart", () => {
  assert.equal(
    [spacing(2, 100, 80_000), spacing(0, 0, 8000), spacing(0, 80_000, 100, 16_000, 0)],
    [10_000, 1000, 2000],
  );
});

test.run();
