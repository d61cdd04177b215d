/**
 * Faults that a simulator once found. Each has a scripted test, because the seed that found it plays another history
 * after almost any change of the code.
 */
import { type Mutation, m } from './mutation.ts';

/** A mutation of a simulator itself. */
const simulator: typeof m = (file, ...rest) => ({ ...m(file, ...rest), file: `test/sim/${file}.js` });

export const FOUND_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/proposer',
    'occupied > this.#ledger.end ? occupied : this.#ledger.end',
    'this.#ledger.end',
    'found: a slot that an earlier leadership awaited is never proposed again (P6)',
    ['unit/paxos/proposer'],
  ),
  m(
    'replica/snapshot/writer',
    'withdraw() {',
    'withdraw() { return;',
    'found: the log is truncated up to a snapshot that was set aside (S16)',
    ['unit/replica/snapshot/manager'],
  ),
  m(
    'coordinator/membership/join',
    '(unknown.length > 0 || config.members.length !== ids.length)',
    'ids.some((id) => config.members.every((member) => member.id !== id))',
    'found: a copy from the first epoch asks only the added members',
    ['sim/nodes/cases.test'],
  ),
  m(
    'storage/datadir/node-directory',
    'exclusions.length > 0 &&',
    'false &&',
    'found: a power cut in its first start makes a node forget the exclusions (T16)',
    ['unit/coordinator/membership/join'],
  ),
  m(
    'storage/datadir/excluded-members',
    'one.id === ownId && ',
    '',
    'found: an exclusion also hits another node with the same incarnation (T16)',
    ['unit/storage/datadir/excluded-members'],
  ),
  m(
    'storage/datadir/excluded-members',
    ' && hasSameRoles',
    '',
    'found: an accepted copy counts a former voter toward the majority (T16)',
    ['unit/storage/datadir/excluded-members'],
  ),
  m(
    'coordinator/identity/stamp-exchange',
    '!this.#described.has(id)',
    'false',
    'found: an accepted copy counts a handshake before it knows the members (T16)',
    ['unit/coordinator/identity/stamp-exchange'],
  ),
  m(
    'paxos/voting-state',
    "twoVoters: 'pairAsking', ",
    '',
    'found: one of two voters waits after a rollback for a leader that needs its vote (T10)',
    ['unit/paxos/rejoin'],
  ),
  m(
    'client/typed-client',
    '? keepValue(value) : value',
    '? value : value',
    'found: a client without a machine sends its first command as the caller changed it after the call',
    ['unit/client/typed-arguments.test'],
  ),
  m(
    'replica/group/driver',
    'this.replica.inputs.beginRestore();\n            this.#observer.onCommit(this.replica.commitWatermark, this.replica.state.promisedBallot);',
    'this.replica.inputs.beginRestore();',
    'found: the status omits the commit watermark of an installed snapshot',
    ['unit/replica/group/driver-install.test'],
  ),
  m(
    'replica/requests/forwarder',
    'this.#history.stamp(transport.outWords, offset >> 2);\n        transport.publish();',
    'transport.publish();',
    'found: a rolled-back leader applies commands of a session from the abandoned history (T20)',
    ['unit/replica/requests/forwarder-history.test'],
  ),
  m(
    'replica/group/history-guard',
    'this.#isUnconfirmed(message, words, word)',
    'false',
    'found: a rolled-back leader takes commands from a member with a longer log (T20)',
    ['unit/replica/group/history-guard.test'],
  ),
  simulator(
    'nodes/episodes/episodes',
    'isRefused && namesNoPeer',
    'false',
    'found: the simulated operator keeps settings that name no peer',
    ['sim/nodes/recovery/after-accept'],
  ),
  simulator(
    'nodes/harness/history',
    'this.#values.clear();',
    '',
    'found: the checker reports a revision that accept issues again as a fork',
    ['sim/nodes/recovery/after-accept'],
  ),
  m(
    'storage/datadir/node-directory',
    'joined === undefined ? identity.bootstrap : joined.isBack === undefined',
    'identity.bootstrap || (joined !== undefined && joined.isBack === undefined)',
    'found: with bootstrap, a restarted node with its log in memory votes as a new one',
    ['unit/storage/datadir/node-directory.test'],
  ),
  m(
    'coordinator/calls/lane-client',
    'this.#dropTimedOutQueries();',
    ';',
    'found: a query that has timed out keeps its space at a new worker',
    ['unit/coordinator/calls/proposals-time.test'],
  ),
  m(
    'base/limits',
    'PROBE_MS_MAX = 1500',
    'PROBE_MS_MAX = 1000',
    'found: a probe ends before a distant node can answer',
    ['sim/nodes/membership/zones'],
  ),
  m(
    'cli/commands/node',
    "directoryState(stored) === 'waiting' || ",
    '',
    'found: without --join, a node that waits to be added ignores SIGTERM',
    ['integration/cli/synod-node'],
  ),
  m(
    'client/write-queue',
    ' && index < entry.copiedEnd',
    '',
    'found: a copy makes the outcomes of its whole batch unknown',
    ['integration/machines/late-copies'],
  ),
  m('client/write-queue', 'leavesIdUnused(result)', 'false', 'found: a refused command applies by its other copy', [
    'integration/machines/late-copies',
  ]),
];
