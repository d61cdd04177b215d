/**
 * Mutations of lanes, forwarding, follower reads, leases, held messages and growing buffers, and of fixes that have
 * regression tests.
 */
import { type Mutation, m } from './mutation.ts';

const SIM = ['sim'];

export const NODE_MUTATIONS: readonly Mutation[] = [
  m(
    'replica/requests/forwarder',
    '>= this.#wait.time',
    '>= Number.POSITIVE_INFINITY',
    'what got lost on its way to the leader is not sent again',
    ['unit/replica/requests/forwarder', ...SIM],
  ),
  m(
    'replica/requests/forward-queue',
    'this.#bulk.crc32c(this.bytes, at, size) !== crc',
    'false',
    'take a forwarded run that arrived damaged (S24)',
    ['unit/replica/requests/forward-queue'],
  ),
  m(
    'paxos/read-index',
    'if (round > confirmed)',
    'if (false)',
    'tell a follower a read index before its round is confirmed (S20)',
    ['unit/paxos/read-index', 'sim'],
  ),
  m(
    'paxos/read-index',
    'this.#answered[mode] = serial;',
    'this.#answered[mode] = this.#asked[mode];',
    'an answer to an earlier question serves the newest one (S20)',
    ['unit/paxos/read-index', 'property'],
  ),
  m(
    'paxos/lease-grant',
    'return leaseMs * this.#stretch + ROUNDING_MS;',
    'return leaseMs;',
    'a lease too long: its promise ends with it, whatever the clocks do (S21)',
    ['unit/paxos/lease-grant'],
  ),
  m(
    'replica/group/pending-sends',
    'words[i] = old[(head + i) % old.length];',
    'words[i] = old[i];',
    'a queue that grows mixes up what it holds',
    ['unit/replica/group/pending-sends'],
  ),
  m(
    'replica/group/persist-tracker',
    'ends[q & (ends.length - 1)] = this.#ends[q & this.#mask];',
    'ends[q & this.#mask] = this.#ends[q & this.#mask];',
    'a ledger that grows forgets where records end',
    ['unit/replica/group/persist-tracker'],
  ),
  m(
    'storage/snapshot/format',
    "throw blocks.damaged('it ends too early')",
    'return',
    'a snapshot that is cut off (S16)',
    ['storage/snapshot/format', ...SIM],
  ),
  m(
    'paxos/proposer',
    'occupied > this.#ledger.end ? occupied : this.#ledger.end',
    'this.#ledger.end',
    'a slot awaited by an earlier leadership is never proposed again',
    ['property/proposer'],
  ),
  m(
    'replica/requests/batch-builder',
    'for (let i = 2; i < pad >> 2; i++)',
    'for (let i = 3; i < pad >> 2; i++)',
    'what stood in the memory before is chosen with the commands',
    ['batch-builder'],
  ),
  m(
    'platform/memory/lane-reader',
    'if (!this.active || !this.isRouteUnchanged()) {',
    'if (!this.active) {',
    'pass on torn bytes of a changed route',
    ['stress/lane', 'unit/platform/memory', 'property/lane'],
  ),
  m('platform/memory/lane-reader', 'this.announceTaken();', '', 'pass on what the client may take back', [
    'property/lane',
    'unit/replica/requests',
    'unit/engine/calls',
  ]),
  m(
    'platform/memory/lane-reader',
    'if (this.isWithdrawn())\n            return false;\n        if (!this.active',
    'if (!this.active',
    'pass on what the client took back',
    ['property/lane'],
  ),
  m(
    'platform/memory/lane-writer',
    'while (first !== end && ((taken - first) | 0) > 0)',
    'while (false)',
    'take back what a worker has passed on',
    ['property/lane'],
  ),
  m(
    'storage/snapshot/file-store',
    "if (name.endsWith('.tmp'))",
    'if (false)',
    'what a former life left of a snapshot stays',
    ['property/snapshot-files'],
  ),
  m('engine/calls/lane-client', 'else if (this.#isMarked && ', 'else if (', 'take completions of an earlier route', [
    'unit/engine/calls/lane-client',
  ]),
];
