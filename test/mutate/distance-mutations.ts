/** Mutations that matter only with high latency, low bandwidth, large commands or few file descriptors. */
import { type Mutation, m } from './mutation.ts';

export const DISTANCE_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/read-index',
    'if (serial <= this.#answered[mode])',
    'if (serial !== this.#asked[mode])',
    'only the response to the newest read-index request counts, which starves reads at high latency',
    ['sim'],
  ),
  m(
    'paxos/read-index',
    'if (serial > this.#asked[mode])',
    'if (false)',
    'the response to an earlier run with the same seed answers a read (X1)',
    ['property/read-index'],
  ),
  m(
    'paxos/read-index',
    'if (this.#round[first] === 0)',
    'if (true)',
    'a repeated read-index request replaces the one that is waiting',
    ['unit/paxos/read-index'],
  ),
  m(
    'paxos/replica',
    '> before)\n            this.#election.promised();',
    '> before)\n            this.#proposer.stepDown();',
    'a member that promised to a distant candidate campaigns against it',
    ['sim'],
  ),
  m(
    'paxos/proposer',
    'timing.electionTimeoutTicks * timeoutFactor;',
    'timing.electionTimeoutTicks;',
    'the wait for recovered values is not extended at high latency',
    ['unit/paxos/proposer'],
  ),
  m(
    'paxos/fetch-window',
    'const ways = 1 + Math.floor(this.#roundTripTicks / STUCK_TICKS);',
    'return FETCH_SLOTS_MAX;',
    'catch-up fetches only sixteen slots per round trip',
    ['unit/paxos/fetch-window', 'unit/paxos/catch-up'],
  ),
  m(
    'base/retry-timeout',
    'const backedOff = twice * 2 ** this.#losses;',
    'return this.#timeMin;',
    'retries always use the minimum timeout',
    ['unit/base/utilities', 'unit/paxos/catch-up'],
  ),
  m(
    'replica/snapshot/receiver',
    'if (!isRefusal(error))',
    'if (true)',
    'a brief shortage of file descriptors stops the group',
    ['sim'],
  ),
  m(
    'replica/worker/group-runner',
    'driver.canPropose(this.#batch.next(this.#sources))',
    'true',
    'a large command is proposed although a peer has capacity only for a normal batch',
    ['unit/replica/worker/group-runner'],
  ),
  m(
    'replica/requests/lane-server',
    'this.#held.take(store, this.#runBytesMax);',
    '',
    'large replies are lost if they exceed the reply capacity of their session',
    ['unit/replica/requests/reply-overflow'],
  ),
  m(
    'replica/snapshot/sender',
    'serving.pace.window * this.#part.length',
    '8 * this.#part.length',
    'a snapshot transfer sends only eight parts per round trip',
    ['unit/replica/snapshot/sender'],
  ),
  m(
    'replica/requests/forwarding',
    'message[FORWARD_PASSED] === 0 &&',
    '',
    'forwarded commands circulate between members',
    ['unit/replica/requests/forwarding'],
  ),
];
