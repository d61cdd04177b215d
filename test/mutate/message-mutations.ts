/** Mistakes in the rules by which machines send messages. machine/messages/messaging.ts numbers them. */
import { type Mutation, m } from './mutation.ts';

const UNIT = ['unit/machine/messages/messaging'];
const WAITING = ['unit/machine/messages/backlog', 'sim/backlog'];
const SIDECAR = 'machine/hosting/sidecar';
const CLUSTER = ['integration/machines/messages'];
const [RELAY, RELAY_TEST] = ['coordinator/relay', ['unit/coordinator/relay']];
const NODES = ['sim/nodes/handlers/messages'];
const [WRITER, STAGED, INBOX, OUTBOX, BACKLOG] = [
  'message-writer',
  'staged-messages',
  'inbox',
  'outbox',
  'backlog',
].map((name) => `machine/messages/${name}`);

export const MESSAGE_MUTATIONS: readonly Mutation[] = [
  m(
    'machine/definition/call-context',
    'this.messages?.staged.discard();',
    '',
    'messages: a refused command still sends (U1)',
    UNIT,
  ),
  m(STAGED, 'return digest;', 'return 0;', 'messages: a message does not enter the digest (U1)', UNIT),
  m(OUTBOX, '.trimmed = { number, atMs };', ';', 'messages: numbers start again after a restore (U2)', UNIT),
  m(INBOX, '!isAfter(message.atMs, number, cursor)', 'false', 'messages: a repetition is applied (U3)', UNIT),
  m(INBOX, 'previousMs !== FIRST_PENDING', 'false', 'messages: a delivery may overtake another (U3)', UNIT),
  m(
    OUTBOX,
    'isPassed(count) && count < cursorAt + Number(isKnown)',
    'count < dates.length',
    'messages: a trim removes what was not delivered (U4)',
    UNIT,
  ),
  m(INBOX, 'return staged.commit(this.#call);', 'return 0;', 'messages: a refused message is dropped (U5)', UNIT),
  m(INBOX, 'staged.discard();', '', 'messages: a receiver that refuses still sends (U5)', UNIT),
  m(INBOX, 'message.version > version', 'false', 'messages: a message is applied by an older version (U6)', UNIT),
  m(WRITER, 'backlog.bytes + sentBytes <=', '0 <=', 'messages: the backlog has no limit (U6)', UNIT),
  m(
    'machine/hosting/request-records',
    'reply.isRetryable === true',
    'false',
    'messages: an id keeps a backlog error (U6)',
    UNIT,
  ),
  m(
    'machine/hosting/command-gate',
    'operationOf(payload) !== 0',
    'false',
    'messages: a full store takes none (U6)',
    CLUSTER,
  ),
  m(WRITER, 'outbox.sent + this.staged.count + 1', '1', 'messages: two jobs share an id (U7)', UNIT),
  m(WRITER, 'call.rules >= MESSAGES_FROM', 'true', 'messages: a machine sends beside release 0.5 (U8)', UNIT),
  m(
    'machine/store-backed/store-machine',
    'operation !== 0 && command.rules >= MESSAGES_FROM',
    'operation !== 0',
    'messages: a delivery is applied beside release 0.5 (U8)',
    UNIT,
  ),
  m(
    'coordinator/calls/dispatcher',
    'this.isForged(command, 0, command.length)',
    'false',
    'messages: a caller may forge one (U8)',
    CLUSTER,
  ),
  m(
    'replica/worker/courier',
    '!driver.confirmation.isConfirmed',
    'false',
    'messages: a replica relays what no quorum has confirmed (U9)',
    NODES,
  ),
  m(SIDECAR, 'messages?.delaysTimers === true', 'false', 'messages: timers ignore the backlog (U10)', WAITING),
  m(
    INBOX,
    'this.#deferred.holdsPairOf(source, message)',
    'false',
    'messages: one passes a deferred one (U10)',
    WAITING,
  ),
  m(INBOX, 'this.#deferred.rebuild();', '', 'messages: a restore forgets the deferred ones (U10)', WAITING),
  m(INBOX, 'count === 1 ? granted', 'false ? granted', 'messages: timers starve a deferred one (U10)', WAITING),
  m(OUTBOX, 'report.through < channel.trimmed.number', 'false', 'messages: a late report counts (U10)', WAITING),
  m(BACKLOG, 'deferredRank < rankOf(depth, atMs)', 'false', 'messages: a handler ignores those it sent (U10)', WAITING),
  m(BACKLOG, 'deferredRank < rankOf(depth, atMs)', 'true', 'messages: a cycle deadlocks (U10)', WAITING),
  m(BACKLOG, 'growth <= 0', 'true', 'messages: a late fan-out outruns its work (U10)', WAITING),
  m(BACKLOG, 'depth < DEPTH_MAX', 'true', 'messages: a cascade grows without end (U10)', WAITING),
  m(STAGED, 'toSelf.length === 1', 'false', 'messages: a loop outruns its work (U10)', WAITING),
  m(WRITER, 'this.staged.refusal = error;', ';', 'messages: an id keeps a caught backlog error (U10)', WAITING),
  m(
    'resharding/build/message-repartition',
    '...this.#deferred, ',
    '',
    'messages: resharding drops the deferred ones (U10)',
    ['sim/nodes/handlers/backlog'],
  ),
  m('replica/worker/courier', 'this.#takeOver();', ';', 'messages: only the leader relays', NODES),
  m(
    'replica/worker/courier',
    '1 + this.#handOver(this.#unconfirmed)',
    '1',
    'messages: a confirmed parcel waits for the next iteration',
    ['unit/replica/worker/courier'],
  ),
  m('replica/worker/build', 'parcels.flush();', '', 'messages: parcels stay in the worker', NODES),
  m('replica/worker/parcel-batch', 'parcels.length === 0', 'false', 'messages: every iteration posts a message', [
    'unit/replica/worker/parcel-batch',
  ]),
  m(RELAY, 'unanswered.size === 0', 'true', 'messages: one answer ends the timer of all parcels', RELAY_TEST),
  m(RELAY, 'unanswered.delete(channel);', '', 'messages: an answered parcel is reported', RELAY_TEST),
  m(RELAY, 'receipts.push(receipt);', ';', 'messages: only one channel of a worker is freed', RELAY_TEST),
  m(RELAY, 'this.#receipts.clear();', '', 'messages: later receipts are never posted', RELAY_TEST),
  m(RELAY, 'this.#inFlight === 0', 'true', 'messages: a stop waits only for one parcel', RELAY_TEST),
  m(RELAY, 'i === 0', 'true', 'messages: the last command decides whether a channel stalls', RELAY_TEST),
];
