/** Mutations of the rules by which access ends: certificates, revocation lists and the access file. */
import { type Mutation, m } from './mutation.ts';

const TABLE = ['integration/server/withdrawn-access.long.test'];
const SOCKETS = ['unit/server/certified-sockets.test'];
const FILES = ['unit/transport/tls/certificates.test'];

export const ACCESS_MUTATIONS: readonly Mutation[] = [
  m(
    'transport/tls/certified-connections',
    'constants.SSL_OP_NO_TICKET',
    '0',
    'a resumed session inherits an old verdict',
    ['unit/server/auth.test'],
  ),
  m(
    'transport/tls/certified-connections',
    'const end = this.#judge({ chain, untraced });',
    'const end = trust.trustedUntil(chain) ?? 0;',
    'a handshake that began before a revocation outlasts it',
    SOCKETS,
  ),
  m(
    'transport/tls/trust',
    'Math.min(end, endOf(current), listEnd)',
    'Math.min(end, endOf(own), listEnd)',
    'a connection outlasts its authority',
    TABLE,
  ),
  m(
    'server/certified-sockets',
    'if (!encrypted || (authorized && !socket.destroyed))',
    'if (true)',
    'a port without access rules serves a client without a valid certificate',
    SOCKETS,
  ),
  m(
    'transport/tls/certificates',
    'await this.#checkNoWorse(next, names);',
    '',
    'files that fail in a handshake replace working ones',
    FILES,
  ),
  m('transport/tls/certificates', 'isRetryDue || ', '', 'refused files are not tried again', FILES),
  m(
    'transport/tls/certificates',
    "failure === 'CERT_REVOKED' &&",
    'false &&',
    'a node ignores a list that revokes its own certificate',
    FILES,
  ),
];
