import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ClockComparison, type ClockMessage } from '../../../src/coordinator/clock-comparison.ts';

const test = suite('coordinator/clock-comparison');
const PEER = 1;

/** Two linked nodes. `aheadMs` has the error of each one's wall clock, and `sent` the messages under way. */
function pair(peerAheadMs: number) {
  const time = { ms: 0, aheadMs: [0, peerAheadMs] };
  const sent: ClockMessage[] = [];
  const [own, peer] = [0, PEER].map(
    (node) =>
      new ClockComparison({
        send: (_member, message) => void sent.push(message),
        monotonicMs: () => time.ms + 500 * node,
        wallMs: () => 1.7e12 + time.ms + time.aheadMs[node],
      }),
  );
  const deliver = (to: ClockComparison, afterMs: number): void => {
    time.ms += afterMs;
    to.onPeerMessage(to === own ? PEER : 0, sent.pop() as ClockMessage);
  };
  const exchange = (thereMs: number, backMs: number): number | undefined => {
    own.probe();
    deliver(peer, thereMs);
    deliver(own, backMs);
    return own.offsetMs(PEER);
  };
  own.onLink(PEER, true);
  return { own, peer, time, sent, deliver, exchange };
}

test('the offset is exact over a symmetric link, and wrong by at most a second over any other', () => {
  assert.equal([pair(60_000).exchange(150, 150), pair(-4000).exchange(0, 0)], [60_000, -4000]);
  assert.equal([pair(0).exchange(2000, 0), pair(0).exchange(0, 2000)], [1000, -1000]);
});

test('an answer that a link or a stalled thread has delayed is discarded', () => {
  assert.equal([pair(0).exchange(9000, 1), pair(0).exchange(1, 9000)], [undefined, undefined]);
  const { exchange } = pair(0);
  assert.equal([exchange(1, 1), exchange(7000, 1)], [0, 0]);
});

test("a measurement ends with age, with its link, and with a step of this node's clock", () => {
  const endings: ((scene: ReturnType<typeof pair>) => unknown)[] = [
    ({ time }) => (time.ms += 10_001),
    ({ own }) => own.onLink(PEER, false),
    ({ own }) => own.onLink(PEER, true),
    ({ time }) => (time.aheadMs[0] = 60_000),
  ];
  for (const end of endings) {
    const scene = pair(60_000);
    assert.is(scene.exchange(1, 1), 60_000);
    end(scene);
    assert.is(scene.own.offsetMs(PEER), undefined, `${end}`);
  }
});

test('a clock that is corrected during an exchange gives no offset', () => {
  const { own, peer, time, deliver } = pair(60_000);
  time.aheadMs[0] = 60_000;
  deliver(peer, 1);
  deliver(own, 1);
  assert.is(own.offsetMs(PEER), undefined);
});

test('a member is asked when its link comes up, and at each probe', () => {
  const { own, sent } = pair(0);
  sent.length = 0;
  own.onLink(PEER, true);
  own.probe();
  assert.is(sent.length, 2);
});

test('a malformed message is ignored', () => {
  const { own, sent } = pair(0);
  sent.length = 0;
  for (const message of [
    { clock: 0 },
    { clock: 0, askedAt: 0, answeredAt: '5' },
    { clock: 0, askedAt: 1.7e12, answeredAt: null },
  ])
    own.onPeerMessage(PEER, message as never);
  assert.equal([own.offsetMs(PEER), sent], [undefined, []]);
});

test.run();
