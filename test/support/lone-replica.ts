/** Member 0 of three, whose peers are played by the test. */
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { ballotRound, makeBallot } from '../../src/paxos/ballot.ts';
import { Configuration } from '../../src/paxos/configuration.ts';
import * as M from '../../src/paxos/message.ts';
import * as O from '../../src/paxos/outbox.ts';
import { Replica } from '../../src/paxos/replica.ts';
import type { ReplicaOptions } from '../../src/paxos/replica-state.ts';
import { drain, message, TIMING } from './core.ts';

export function loneReplica(options: Partial<ReplicaOptions> = {}): Replica {
  const configuration = new Configuration(1, [1, 2, 3], 0);
  return new Replica({ configuration, timing: TIMING, prng: new Prng(1), sameValue: () => true, ...options });
}

/** Member 1 sends a request at a new ballot. Returns the fields of the response of this kind. */
function ask(replica: Replica, request: number, response: number): Float64Array {
  const { outbox, state } = replica;
  const ballot = makeBallot(ballotRound(state.seenBallot) + 1, 1);
  const words = message(request, { ballot, slot: state.commitWatermark });
  if (request === M.PREPARE) words[M.PREPARE_ATTEMPT] = 1;
  replica.step(words);
  const answer = Array.from({ length: outbox.count }, (_, i) =>
    outbox.words.slice(outbox.at(i), outbox.at(i) + O.ACTION_FIELDS),
  ).find((action) => action[O.A_OP] === O.SEND && action[M.M_KIND] === response);
  outbox.clear();
  assert.ok(answer, `no ${M.kindName(response)}`);
  return answer;
}

export const promisePayloadOf = (replica: Replica): number => ask(replica, M.PREPARE, M.PROMISE)[M.PROMISE_PAYLOAD];

export function heartbeatReplyOf(replica: Replica): { payload: number; isBurdened: boolean } {
  const reply = ask(replica, M.HEARTBEAT, M.HEARTBEAT_REPLY);
  return {
    payload: reply[M.HEARTBEAT_REPLY_PAYLOAD],
    isBurdened: (reply[M.HEARTBEAT_REPLY_FLAGS] & M.REPLY_BURDENED) !== 0,
  };
}

/** Member 1 takes over, and then asks the replica to campaign. Returns the replica's role. */
export function invite(replica: Replica): number {
  promisePayloadOf(replica);
  replica.step(message(M.TRANSFER, { ballot: replica.state.promisedBallot }));
  drain(replica.outbox);
  return replica.state.role;
}

/** Makes the replica leader at a new ballot, with the promise of member 1. */
export function elect(replica: Replica): void {
  const { state } = replica;
  invite(replica);
  replica.persisted(state.lastSequence);
  drain(replica.outbox);
  replica.step(message(M.PROMISE, { ballot: state.promisedBallot, slot: state.lastAttempt }));
  drain(replica.outbox);
  assert.ok(replica.isLeader, 'the election succeeds');
}
