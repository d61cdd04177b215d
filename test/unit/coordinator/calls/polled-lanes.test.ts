/** Which lanes a calling thread polls. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FULL_POLL_MS, type PolledLane, PolledLanes } from '../../../../src/coordinator/calls/polled-lanes.ts';

class Lane implements PolledLane {
  hasNews = false;
  pending = 1;
  polls = 0;
  onPoll = (): void => {};

  poll(): number {
    this.polls += 1;
    this.onPoll();
    return 0;
  }

  becomeIdle(): boolean {
    return this.pending === 0;
  }
}

function make() {
  const [polled, lanes] = [new PolledLanes(), [new Lane(), new Lane(), new Lane()]];
  for (const lane of lanes) polled.add(lane);
  const pollAt = (ms: number): number[] => {
    performance.now = () => ms;
    for (const lane of lanes) lane.polls = 0;
    polled.poll();
    return lanes.map(({ polls }) => polls);
  };
  pollAt(0);
  return { polled, lanes, pollAt };
}

const test = suite('coordinator/calls/polled-lanes');
test.after.each(() => void Reflect.deleteProperty(performance, 'now'));

test('a lane without news is polled only after a while, or on request', () => {
  const { polled, lanes, pollAt } = make();
  lanes[1].hasNews = true;
  assert.equal(pollAt(0), [0, 1, 0]);
  assert.equal(pollAt(FULL_POLL_MS), [1, 1, 1]);
  polled.requestFullPoll();
  assert.equal(pollAt(FULL_POLL_MS), [1, 1, 1]);
});

test('a lane is dropped with its last reply', () => {
  const { polled, lanes, pollAt } = make();
  Object.assign(lanes[0], { hasNews: true, pending: 0 });
  assert.equal(pollAt(0), [1, 0, 0]);
  assert.equal(pollAt(10), [0, 1, 1]);
  assert.is(polled.pending, 2);
});

test('a receiver may add and delete lanes during a poll', () => {
  const { polled, lanes, pollAt } = make();
  lanes[0].pending = 0;
  lanes[1].onPoll = () => {
    lanes[0].pending = 1;
    polled.add(lanes[0]);
    polled.delete(lanes[1]);
    assert.is(polled.pending, 2);
  };
  assert.equal(pollAt(10), [2, 1, 1]);
  assert.equal(pollAt(20), [1, 0, 1]);
});

test.run();
