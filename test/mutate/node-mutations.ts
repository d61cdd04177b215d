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
    'commands that were lost on the way to the leader are not sent again',
    ['unit/replica/requests/forwarder', ...SIM],
  ),
  m(
    'replica/worker/group-runner',
    'this.#owesTime = true;',
    '',
    'a new shard reads an expiry date before it knows the calendar',
    ['integration/redis', 'unit/replica/requests/kv-upgrade'],
  ),
  m(
    'platform/memory/lane-reader',
    'this.awaitsReview = true;',
    '',
    'commands whose callers are gone are sent again without a review (S18)',
    ['unit/engine/calls/late-commands'],
  ),
  m(
    'engine/calls/lane-client',
    'this.#numbers[FENCED] = last;',
    'this.#numbers[FENCED] = this.writer.oldestNumber - 1;',
    'commands that were applied before a fence are taken back, and so dropped or applied twice (S18)',
    SIM,
  ),
  m(
    'engine/calls/proposals',
    'else if (this.keepsNumbers)',
    'else if (false)',
    'an explicit session drops a command, and lastApplied then counts another one in its place (S18)',
    ['unit/engine/calls/late-commands'],
  ),
  m(
    'replica/requests/forward-queue',
    'this.#bulk.crc32c(this.bytes, at, size) !== crc',
    'false',
    'forwarded commands are accepted although their checksum is wrong (S24)',
    ['unit/replica/requests/forward-queue'],
  ),
  m(
    'paxos/read-index',
    'if (round > confirmed)',
    'if (false)',
    'a follower gets a read index before the heartbeat round is confirmed (S20)',
    ['unit/paxos/read-index', 'sim'],
  ),
  m(
    'paxos/read-index',
    'this.#answered[mode] = serial;',
    'this.#answered[mode] = this.#asked[mode];',
    'the response to an earlier read-index request is used for the newest one (S20)',
    ['unit/paxos/read-index', 'property'],
  ),
  m(
    'paxos/lease-grant',
    'return leaseMs * this.#stretch + ROUNDING_MS;',
    'return leaseMs;',
    'a lease grant has no margin for clock drift, so it can end before the lease (S21)',
    ['unit/paxos/lease-grant'],
  ),
  m(
    'replica/group/pending-sends',
    'words[i] = old[(head + i) % old.length];',
    'words[i] = old[i];',
    'the queue of pending messages is reordered when it grows',
    ['unit/replica/group/pending-sends'],
  ),
  m(
    'replica/group/persist-tracker',
    'ends[q & (ends.length - 1)] = this.#ends[q & this.#mask];',
    'ends[q & this.#mask] = this.#ends[q & this.#mask];',
    'the persist tracker loses the end positions of records when it grows',
    ['unit/replica/group/persist-tracker'],
  ),
  m(
    'storage/snapshot/format',
    "throw blocks.damaged('it ends too early')",
    'return',
    'a truncated snapshot is accepted (S16)',
    ['storage/snapshot/format', ...SIM],
  ),
  m(
    'paxos/proposer',
    'occupied > this.#ledger.end ? occupied : this.#ledger.end',
    'this.#ledger.end',
    'a slot that an earlier leadership was waiting for is never proposed again',
    ['property/proposer'],
  ),
  m(
    'replica/requests/batch-builder',
    'for (let i = 2; i < pad >> 2; i++)',
    'for (let i = 3; i < pad >> 2; i++)',
    'stale memory in the padding of a batch is replicated',
    ['batch-builder'],
  ),
  m(
    'platform/memory/lane-reader',
    'if (!this.active || !this.isRouteUnchanged()) {',
    'if (!this.active) {',
    'torn bytes are passed on after the route has changed',
    ['stress/lane', 'unit/platform/memory', 'property/lane'],
  ),
  m(
    'platform/memory/lane-reader',
    'this.announceTaken();',
    '',
    'a worker passes on commands that the client can still withdraw',
    ['property/lane', 'unit/replica/requests', 'unit/engine/calls'],
  ),
  m(
    'platform/memory/lane-reader',
    'if (this.isWithdrawn())\n            return false;\n        if (!this.active',
    'if (!this.active',
    'a worker passes on commands that the client has withdrawn',
    ['property/lane'],
  ),
  m(
    'platform/memory/lane-writer',
    'while (first !== end && ((taken - first) | 0) > 0)',
    'while (false)',
    'the client withdraws commands that a worker has passed on',
    ['property/lane'],
  ),
  m(
    'storage/snapshot/file-store',
    "if (name.endsWith('.tmp'))",
    'if (false)',
    'temporary snapshot files of an earlier run are not deleted',
    ['property/snapshot-files'],
  ),
  m(
    'engine/calls/lane-client',
    'else if (this.#isMarked && ',
    'else if (',
    'completions from an earlier route are accepted',
    ['unit/engine/calls/lane-client'],
  ),
  m(
    'server/monitor/health',
    'if (!isHeard)',
    'if (false)',
    'the health summary counts a member that has not reported as a spare voter',
    ['sim/nodes/spares'],
  ),
  m(
    'server/monitor/peer-status',
    "votes: message['votes'] !== false",
    'votes: true',
    'the health summary counts a member that reports no vote as a spare voter',
    ['sim/nodes/spares'],
  ),
];
