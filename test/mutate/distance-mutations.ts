/** Mutations that matter only with high latency, low bandwidth, large commands or few file descriptors. */
import { type Mutation, m } from './mutation.ts';

export const DISTANCE_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/read-index',
    'if (serial <= this.#answered[mode])',
    'if (serial !== this.#asked[mode])',
    'from a far leader no answer is the newest',
    ['sim'],
  ),
  m(
    'paxos/read-index',
    'if (this.#round[first] === 0)',
    'if (true)',
    'a question asked again takes the place of the one that waits',
    ['unit/paxos/read-index'],
  ),
  m(
    'paxos/replica',
    '> before)\n            this.#election.promised();',
    '> before)\n            this.#proposer.stepDown();',
    'who promised to a far member campaigns against it',
    ['sim'],
  ),
  m(
    'paxos/proposer',
    'timing.electionTimeoutTicks * timeoutFactor;',
    'timing.electionTimeoutTicks;',
    'a far leader gives up waiting for values',
    ['unit/paxos/proposer'],
  ),
  m(
    'paxos/fetch-window',
    'const ways = 1 + Math.floor(this.#roundTripTicks / STUCK_TICKS);',
    'return FETCH_SLOTS_MAX;',
    'sixteen slots per round trip',
    ['unit/paxos/fetch-window', 'unit/paxos/catch-up'],
  ),
  m(
    'base/retry-timeout',
    'const backedOff = twice * 2 ** this.#losses;',
    'return this.#timeMin;',
    'asked again too soon',
    ['unit/base/utilities', 'unit/paxos/catch-up'],
  ),
  m(
    'replica/snapshot/receiver',
    'if (!isRefusal(error))',
    'if (true)',
    'a moment without descriptors stops the group',
    ['sim'],
  ),
  m(
    'replica/worker/group-runner',
    'driver.canPropose(this.#batch.next(this.#sources))',
    'true',
    'a large command is proposed where a peer has room for a batch',
    ['unit/replica/worker/group-runner'],
  ),
  m(
    'replica/requests/lane-server',
    'this.#held.take(store, this.#runBytesMax);',
    '',
    'many long replies at once: those that a session has no room for are lost',
    ['unit/replica/requests/reply-overflow'],
  ),
  m(
    'replica/snapshot/sender',
    'serving.pace.window * this.#part.length',
    '8 * this.#part.length',
    'eight parts of a snapshot per round trip',
    ['unit/replica/snapshot/sender'],
  ),
  m('replica/requests/forwarding', 'message[FORWARD_PASSED] === 0 &&', '', 'commands go round between members', [
    'unit/replica/requests/forwarding',
  ]),
];
