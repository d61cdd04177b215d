/** Mutations that take a slow link or a slow peer for a dead one, or that leave a real loss unrepaired. */
import { type Mutation, m } from './mutation.ts';

const UNIT = ['unit/paxos/retransmitter'];
const TRANSFER = ['unit/paxos/transfer'];
const FORWARDER = ['unit/replica/requests/forwarder.test'];
const NODES = ['sim/nodes/load/narrow-links'];

const retransmitter = (find: string, replace: string, why: string, killers = UNIT): Mutation =>
  m('paxos/retransmitter', find, replace, `retries: ${why}`, killers);
const transfer = (find: string, replace: string, why: string, killers = TRANSFER): Mutation =>
  m('paxos/transfer', find, replace, `retries: ${why}`, killers);

export const RETRY_MUTATIONS: readonly Mutation[] = [
  retransmitter(' + this.#state.backlogTicks[member]', '', 'an ACCEPT is repeated while it is in the link', NODES),
  retransmitter('this.#timeouts[member] += 1', ';', 'an ACCEPT is repeated without a backoff (P30)'),
  retransmitter('isStalled && ', '', 'an ACCEPT is repeated while votes advance (P30)'),
  retransmitter('slot < skippedEnd', 'false', 'a skipped slot waits for the timeout (P29)'),
  retransmitter('if (isNewLink || slot', 'if (slot', 'a new link waits for the timeout (P29)'),
  transfer('state.isTransferring = isLive &&', 'state.isTransferring = false &&', 'a leader proposes in a transfer'),
  transfer('!isLive || state.isBurdened', 'true', 'TRANSFER overtakes the values that its receiver lacks (C8)', NODES),
  m('paxos/catch-up', '!isAsking && this.#awaitsAccept()', 'false', 'retries: a value in the link is fetched', UNIT),
  m('replica/group/frame-sender', 'if (kind === ACCEPT)', 'if (false)', 'retries: an unsent ACCEPT goes unnoticed', [
    'unit/replica/requests/forwarder.test',
  ]),
  m(
    'replica/requests/forwarding',
    'this.forwarder.onSlowApply()',
    ';',
    'retries: a slow leader gets copies',
    FORWARDER,
  ),
  m('transport/link/peer-link', 'status.setBacklog(ms)', 'undefined', 'retries: no link shows its backlog', NODES),
];
