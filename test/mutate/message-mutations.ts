/** Mistakes in the rules by which machines send messages. machine/messages/messaging.ts numbers them. */
import { type Mutation, m } from './mutation.ts';

const UNIT = ['unit/machine/messages/messaging'];
const CLUSTER = ['integration/machines/messages'];
const NODES = ['sim/nodes/messages'];
const [DRAFTS, INBOX, OUTBOX] = ['drafts', 'inbox', 'outbox'].map((name) => `machine/messages/${name}`);

export const MESSAGE_MUTATIONS: readonly Mutation[] = [
  m('machine/call-context', 'this.drafts?.discard();', '', 'messages: a refused command still sends (U1)', UNIT),
  m(DRAFTS, 'return digest;', 'return 0;', 'messages: a message does not enter the digest (U1)', UNIT),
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
  m(INBOX, 'return drafts.commit(call);', 'return 0;', 'messages: a refused message is dropped (U5)', UNIT),
  m(INBOX, 'drafts.discard();', '', 'messages: a receiver that refuses still sends (U5)', UNIT),
  m(INBOX, 'message.version > version', 'false', 'messages: a message is applied by an older version (U6)', UNIT),
  m(DRAFTS, 'drafted > limit', 'false', 'messages: the backlog has no limit (U6)', UNIT),
  m(
    'machine/request-records',
    'reply.isRetryable === true',
    'false',
    'messages: an id keeps a backlog error (U6)',
    UNIT,
  ),
  m('machine/command-gate', 'operationOf(payload) !== 0', 'false', 'messages: a full store takes none (U6)', CLUSTER),
  m(DRAFTS, 'outbox.sent + this.#count + 1', '1', 'messages: two jobs share an id (U7)', UNIT),
  m(DRAFTS, '(call.rules ?? 0) >= RULES_06', 'true', 'messages: a machine sends beside release 0.5 (U8)', UNIT),
  m(
    'machine/store-machine',
    'operation !== 0 && (command.rules ?? 0) >= RULES_06',
    'operation !== 0',
    'messages: a delivery is applied beside release 0.5 (U8)',
    UNIT,
  ),
  m('coordinator/calls/dispatcher', 'isInternal(command)', 'false', 'messages: a caller may forge one (U8)', CLUSTER),
  m(
    'replica/worker/courier',
    '!driver.confirmation.isConfirmed',
    'false',
    'messages: a replica relays what no quorum has confirmed (U9)',
    NODES,
  ),
  m('replica/worker/courier', 'this.#takeOver();', ';', 'messages: only the leader relays', NODES),
];
