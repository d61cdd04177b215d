/** A promise gives its candidate time to win, which matters if a round trip takes most of an election timeout. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { drain, sent, TIMING } from '../../support/core.ts';
import { loneReplica, promisePayloadOf } from '../../support/lone-replica.ts';

const test = suite('paxos/election after a promise');

test('each promise to a candidate restarts the election timeout', () => {
  const replica = loneReplica();
  const sentWithin = (ticks: number): string[] =>
    Array.from({ length: ticks }).flatMap(() => {
      replica.tick();
      return sent(drain(replica.outbox));
    });
  for (let ballot = 0; ballot < 4; ballot++) {
    promisePayloadOf(replica);
    replica.persisted(replica.state.lastSequence);
    drain(replica.outbox);
    assert.equal(sentWithin(TIMING.electionTimeoutTicks - 1), [], `after promise ${ballot}`);
  }
  assert.ok(sentWithin(10 * TIMING.electionTimeoutTicks).includes('STATUS_QUERY'), 'a silent candidate is replaced');
});

test.run();
