/**
 * The reasons why a connection between nodes was rejected or closed. The numeric codes are sent in hello and goodbye
 * messages and stored in the link's shared-memory status, so a code must never change its meaning. The texts appear in
 * log messages. `isHostile` marks a reason that points to a misconfigured or foreign peer rather than a normal event.
 */
import { PREVIOUS_RELEASE } from '../../base/rules.ts';

export const REASONS = {
  /** The peer or the network closed the connection without a goodbye message. */
  closed: { code: 1, text: 'the connection was closed', isHostile: false },
  /**
   * Nothing arrived within the idle timeout: the connection is half open, the peer is paused, or one direction is
   * blocked.
   */
  silent: { code: 2, text: 'no data arrived within the idle timeout', isHostile: false },
  stopping: { code: 3, text: 'the node is stopping', isHostile: false },
  replaced: { code: 4, text: 'a newer connection replaced it', isHostile: false },
  /** After certificates are reloaded, every peer must authenticate again. */
  reloaded: { code: 5, text: 'the certificates were reloaded', isHostile: false },
  unreachable: { code: 6, text: 'the address could not be reached', isHostile: false },
  /** Codes 10 to 29 are handshake failures. Codes from 30 are errors in the data that follows the handshake. */
  slow: { code: 10, text: 'the handshake timed out', isHostile: true },
  notSynod: { code: 11, text: 'a client that is not a Synod node connected to the peer port', isHostile: true },
  wireVersion: { code: 12, text: 'the nodes use different wire protocol versions', isHostile: false },
  wrongCluster: { code: 13, text: 'it belongs to another cluster', isHostile: true },
  notMember: { code: 14, text: 'the node id is not a member of this cluster, or was removed', isHostile: true },
  wrongReceiver: {
    code: 15,
    text: 'the connection was meant for another node id; check the addresses in members',
    isHostile: true,
  },
  wrongIncarnation: {
    code: 16,
    text: 'its data directory is empty, was replaced, or was excluded by synod accept: restore the right one, or start it with an empty directory and --lost-replicas rejoin',
    isHostile: true,
  },
  oldBoot: {
    code: 17,
    text: 'its boot counter is lower than one seen before, so its data directory is an old copy',
    isHostile: true,
  },
  shards: { code: 18, text: 'the shard counts differ', isHostile: false },
  tooMany: { code: 19, text: 'too many connections are waiting for their handshake', isHostile: true },
  plainText: { code: 20, text: 'connections between machines need TLS, or the insecure setting', isHostile: true },
  certificate: { code: 21, text: 'the certificate is missing, is invalid, or names another node', isHostile: true },
  keys: {
    code: 22,
    text: 'only one of the two nodes routes keys by their {hash tag}; one has lost its data directory',
    isHostile: false,
  },
  /**
   * Sent by a node that learns from a peer's hello message that its own disk was rolled back. The node then reconnects
   * as a member that has lost its state.
   */
  wentBack: { code: 23, text: 'its disk was rolled back to an earlier state', isHostile: false },
  runsElsewhere: {
    code: 24,
    text: 'another process with this node id is already connected; stop one of the two',
    isHostile: true,
  },
  givenUp: { code: 25, text: 'its data directory was excluded from the cluster by synod accept', isHostile: false },
  machine: { code: 26, text: 'the state machines differ', isHostile: false },
  oldRelease: {
    code: 29,
    text: `it runs a release of Synod before ${PREVIOUS_RELEASE}; upgrade every member to ${PREVIOUS_RELEASE} first`,
    isHostile: false,
  },
  malformed: { code: 30, text: 'received a malformed burst or frame', isHostile: true },
  tooLong: { code: 31, text: 'received a length that exceeds the limit', isHostile: true },
  checksum: { code: 32, text: 'a checksum does not match', isHostile: true },
  wrongLink: { code: 33, text: 'received a burst that belongs to another connection', isHostile: true },
  wrongSequence: { code: 34, text: 'a burst is missing or arrived twice', isHostile: true },
} as const;

export type Reason = keyof typeof REASONS;

const BY_CODE = new Map<number, Reason>(
  (Object.keys(REASONS) as Reason[]).map((reason) => [REASONS[reason].code, reason]),
);

/** Returns the reason for a code from a peer. A code that this version does not know is treated as `closed`. */
export function reasonOf(code: number): Reason {
  return BY_CODE.get(code) ?? 'closed';
}
