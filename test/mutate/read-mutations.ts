/** Mutations of leases, read indexes and sessions. */
import { type Mutation, m } from './mutation.ts';

export const READ_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/lease',
    '- this.#terms.leaseMs;',
    '- 2 * this.#terms.leaseMs;',
    'a leader uses its lease for twice the granted time',
    ['unit/paxos/lease', 'property/lease'],
  ),
  m(
    'paxos/lease-grant',
    'return leaseMs * this.#stretch + ROUNDING_MS;',
    'return leaseMs;',
    'a lease grant ignores clock drift',
    ['unit/paxos/lease-grant', 'property/lease'],
  ),
  m(
    'replica/group/driver',
    'checkLease() {\n        this.readClock();',
    'checkLease() {',
    'the clock is not read again after a query under a lease',
    ['unit/replica/group/driver'],
  ),
  m(
    'replica/requests/read-queue',
    'if (this.#batch.waits === FOR_LEASE && !this.#driver.checkLease()) {',
    'if (false) {',
    'the lease is not checked again after the query',
    ['unit/replica/requests/read-queue'],
  ),
  m(
    'replica/group/driver',
    'this.replica.leasePromise.restart();',
    '',
    'a restarted acceptor promises before an earlier lease grant can have expired',
    ['unit/replica/group/driver'],
  ),
  m('paxos/lease', 'this.#isRevoked = true;', '', 'a leadership transfer does not revoke the lease', [
    'unit/paxos/lease',
  ]),
  m(
    'paxos/quorum',
    'return popcount(members & this.voters) + this.prepareQuorum > this.#voterCount;',
    'return popcount(members) + this.prepareQuorum >= this.#voterCount;',
    'a lease is valid with grants that do not intersect every prepare quorum',
    ['unit/paxos/lease', 'property/lease'],
  ),
  m(
    'paxos/read-index',
    'this.#wanted[mode] = this.#asked[mode] + 1;\n            return this.#wanted[mode];',
    'return this.#asked[mode];',
    'a later read uses the response to an earlier read-index request',
    ['unit/paxos/read-index', 'property/lease'],
  ),
  m(
    'replica/apply/session-table',
    'this.noteUnknown(before);\n        this.#assignNewId(index);',
    '',
    'the previous owner of a resumed session can still use it',
    ['unit/replica/apply/session-table.test'],
  ),
];
