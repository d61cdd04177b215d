/** Mutations of leases, read indexes and sessions. */
import { type Mutation, m } from './mutation.ts';

export const READ_MUTATIONS: readonly Mutation[] = [
  m('paxos/lease', '- this.#terms.leaseMs;', '- 2 * this.#terms.leaseMs;', 'a lease too long', [
    'unit/paxos/lease',
    'property/lease',
  ]),
  m(
    'paxos/lease-grant',
    'return leaseMs * this.#stretch + ROUNDING_MS;',
    'return leaseMs;',
    'the drift of the clocks is forgotten',
    ['unit/paxos/lease-grant', 'property/lease'],
  ),
  m(
    'replica/group/driver',
    'checkLease() {\n        this.readClock();',
    'checkLease() {',
    'no look at the clock after the query',
    ['unit/replica/group/driver'],
  ),
  m(
    'replica/requests/read-queue',
    'if (this.#waits === FOR_LEASE && !this.#driver.checkLease()) {',
    'if (false) {',
    'a lease is not looked at after the query',
    ['unit/replica/requests/read-queue'],
  ),
  m('replica/group/driver', 'this.replica.leasePromise.restart();', '', 'a restarted acceptor promises at once', [
    'unit/replica/group/driver',
  ]),
  m('paxos/lease', 'this.#isRevoked = true;', '', 'a transfer does not give the lease up', ['unit/paxos/lease']),
  m(
    'paxos/quorum',
    'return popcount(members & this.voters) + this.prepareQuorum > this.#voterCount;',
    'return popcount(members) + this.prepareQuorum >= this.#voterCount;',
    'grants that a prepare quorum can do without',
    ['unit/paxos/lease', 'property/lease'],
  ),
  m(
    'paxos/read-index',
    'this.#wanted[mode] = this.#asked[mode] + 1;\n            return this.#wanted[mode];',
    'return this.#asked[mode];',
    'a later read takes the answer to an earlier question',
    ['unit/paxos/read-index', 'property/lease'],
  ),
  m(
    'replica/apply/session-table',
    'this.noteUnknown(before);\n        this.#assignNewId(index);',
    '',
    'an earlier life may go on with a resumed session',
    ['unit/replica/apply/session-table', 'property/session'],
  ),
];
