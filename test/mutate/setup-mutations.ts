/** Mistakes that would break ordinary deployments: pipes, hidden certificate chains, lone nodes and typed files. */
import { type Mutation, m } from './mutation.ts';

const CHAINS = ['unit/transport/tls/certified-connections.test'];
const CONFIG = ['unit/config/config-file.test'];
const TRUST = 'transport/tls/trust';

export const SETUP_MUTATIONS: readonly Mutation[] = [
  m(
    'client/tls-options',
    "bytes?.includes('-----END') ? bytes : undefined",
    'bytes',
    'setups: an empty ca replaces the previous one',
    ['unit/server/certified-sockets.test'],
  ),
  m('transport/tls/certificates', 'files.isAlone !== true && ', '', 'setups: a lone node needs a handshake', [
    'unit/transport/tls/certificates.test',
  ]),
  m(TRUST, '...this.#intermediates.filter(', '...[].filter(', "setups: the node's intermediates are not used", CHAINS),
  m(TRUST, 'issuer !== own.issuer || ', '', 'setups: a hidden chain outlasts its revoked intermediate', CHAINS),
  m(TRUST, ' || serials.has(own.serial)', '', 'setups: a hidden chain outlasts its revoked certificate', CHAINS),
  m(TRUST, 'earlier.#authorities.some(', '[].some(', 'setups: a hidden chain outlasts its root', CHAINS),
  m(TRUST, 'earlier.#lists.some(', '[].some(', 'setups: a hidden chain outlasts a removed list', CHAINS),
  m(TRUST, 'end > acceptedAt', 'false', 'setups: a hidden chain outlasts an expired list', CHAINS),
  m(
    'transport/tls/certified-connections',
    'acceptedAt + UNTRACED_MS_MAX',
    'Infinity',
    'setups: a hidden chain is never checked again',
    CHAINS,
  ),
  m(
    'config/config-file',
    ' || setting.read(given.value) !== undefined',
    '',
    'setups: a valid string is converted',
    CONFIG,
  ),
];
