/** When a leader's next round waits for the one in flight. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PACED_BYTES_MAX, PACED_MS_MAX, PACED_ROUNDS, RoundPacer } from '../../../../src/replica/worker/round-pacer.ts';

const test = suite('replica/worker/round-pacer');

function make() {
  const clock = new Float64Array(1);
  const pacer = new RoundPacer(clock);
  const replica = { isLeader: true, state: { commitWatermark: 0, window: { nextSlot: 0 } } };
  const holdsAfter = (ms: number): boolean => {
    clock[0] += ms;
    return pacer.holds();
  };
  /** Proposes in an iteration of 1 ms, and returns whether the next iteration must wait. */
  const begin = (bytes = 100): boolean => {
    replica.state.window.nextSlot += 1;
    pacer.begin(replica, bytes);
    return holdsAfter(1);
  };
  const round = (votesMs: number): boolean => {
    const isHeld = begin();
    replica.state.commitWatermark = replica.state.window.nextSlot;
    assert.not(holdsAfter(votesMs), 'nothing waits for a round that is chosen');
    return isHeld;
  };
  return { replica, begin, round, holdsAfter };
}

test('rounds wait for each other while votes are prompt, and overlap once the network takes most of the time', () => {
  const { round } = make();
  assert.equal([round(3), round(0.5)], [false, false]);
  const held = Array.from({ length: PACED_ROUNDS + 1 }, () => round(3));
  assert.equal(held, [...new Array(PACED_ROUNDS).fill(true), false]);
});

test('nothing waits for a large round, an overdue one, or one whose leader has stepped down', () => {
  const { replica, begin, round, holdsAfter } = make();
  round(0.5);
  assert.not(begin(PACED_BYTES_MAX + 1));
  assert.equal([begin(), holdsAfter(1), holdsAfter(PACED_MS_MAX)], [true, true, false]);
  assert.ok(begin());
  replica.isLeader = false;
  assert.not(holdsAfter(0));
});

test.run();
