/**
 * Mutations of shared-memory and libfabric links: their buffering, and the authentication and agreement of an upgrade.
 */
import { type Mutation, m } from './mutation.ts';

const CHANNEL = ['unit/transport/channel/mailbox-channel'];
const SESSION = ['unit/transport/channel/mailbox-session'];
const RDMA = ['unit/transport/channel/rdma-upgrader'];

export const LINK_MUTATIONS: readonly Mutation[] = [
  m(
    'transport/channel/mailbox-channel',
    'if (taken < left) {',
    'if (false) {',
    'a receiver at capacity drops the rest of a burst',
    CHANNEL,
  ),
  m(
    'transport/channel/mailbox-channel',
    'if (this.#isClosed || this.#error !== 0 || this.#waitingSize > 0)',
    'if (this.#isClosed || this.#error !== 0)',
    'a burst overtakes one that the provider has not accepted yet',
    CHANNEL,
  ),
  m(
    'transport/channel/mailbox-channel',
    'if (this.#sent - this.#released >= MAILBOX_BURSTS_MAX)',
    'if (false)',
    'the sizes of bursts in flight are overwritten, so bytes are freed while the NIC reads them',
    CHANNEL,
  ),
  m(
    'transport/channel/mailbox-channel',
    'if (nowMs - this.#movedMs > FABRIC_SILENT_MS_MAX)',
    'if (false)',
    'a dead peer is never detected if the provider reports nothing',
    CHANNEL,
  ),
  m(
    'transport/channel/mailbox-channel',
    'if (length < FRAME_ALIGNMENT || length % FRAME_ALIGNMENT !== 0) {',
    'if (false) {',
    'a burst that does not consist of whole frames is delivered',
    CHANNEL,
  ),
  m(
    'transport/channel/mailbox-session',
    'if (!attempt.isPeerReady)',
    'if (false)',
    'the accepting side sends before the dialing side is ready',
    SESSION,
  ),
  m(
    'transport/channel/mailbox-session',
    "this.#drop('replaced', 'by a new offer');",
    '',
    'old links stay open after a new offer replaces them (S24)',
    SESSION,
  ),
  m(
    'transport/channel/mailbox-session',
    'return this.#mechanism.context().every((byte, index) => bytes[HEADER_BYTES + index] === byte);',
    'return true;',
    'an offer from a different host or provider is accepted',
    SESSION,
  ),
  m(
    'transport/channel/rdma-upgrader',
    'if (!isAuthenticated && !isLoopback(remoteAddress) && !isInsecureAllowed)',
    'if (false)',
    'RDMA is used with an unauthenticated peer',
    RDMA,
  ),
  m(
    'transport/channel/rdma-upgrader',
    "return transport === 'rdma';",
    "return transport !== 'tcp';",
    'a cluster moves its data to unencrypted RDMA unasked',
    RDMA,
  ),
  m('transport/channel/mailbox-session', 'if (wasStable)', 'if (true)', 'a link that fails in use flaps', SESSION),
];
