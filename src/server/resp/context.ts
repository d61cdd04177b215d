/**
 * The state that all connections of the Redis-protocol (RESP) server share: the node that they serve, the limits and
 * the access rules.
 */

import type { ByteHost } from '../../store/kv-calls.ts';
import type { NodeHello } from '../../wire/resp-runs.ts';
import type { Authorizer } from '../auth.ts';
import type { AccessRejections } from '../rejections.ts';
import type { ServedHandle } from '../served-handle.ts';
import type { ReplyBudget } from './reply-budget.ts';
import type { WaitingRunsByShard } from './waiting-runs.ts';

/** The part of a cluster or node that the server needs. */
export type RespTarget = ByteHost & Pick<ServedHandle, 'status' | 'rollout'>;

export interface RespLimits {
  connectionsMax: number;
  /** The time that a new connection has to authenticate. */
  authMs: number;
  /**
   * A client is disconnected if it sends next to nothing of an incomplete request, or reads none of its pending
   * replies, for this long.
   */
  stallMs: number;
  /** The interval at which the `authMs` and `stallMs` deadlines are checked. */
  sweepMs: number;
  /** The most bytes of replies that one client may leave unread. It is at most half of `serverBytesMax`. */
  connectionBytesMax: number;
  /** The size of the `ReplyBudget`. */
  serverBytesMax: number;
  /** The time after which a script is ended. */
  scriptMs: number;
}

export const DEFAULT_LIMITS: RespLimits = {
  connectionsMax: 10_000,
  authMs: 5000,
  stallMs: 30_000,
  sweepMs: 1000,
  connectionBytesMax: 1 << 26,
  serverBytesMax: 1 << 28,
  scriptMs: 1000,
};

/** Why the server closed a connection, as counted in `synod_resp_disconnects_total`. */
export type DisconnectReason = 'protocol' | 'stalled' | 'unauthenticated' | 'revoked' | 'limit' | 'leaderless';

export interface RespContext {
  readonly target: RespTarget;
  readonly payloadBytesMax: number;
  readonly timeoutMs: number;
  readonly limits: RespLimits;
  /** The access rules. If undefined, every client has all roles. */
  readonly access: Authorizer | undefined;
  readonly rejections: AccessRejections;
  /**
   * Extracts the key from an encoded command or query. It is set only if the state machine is `kv`, whose format the
   * server knows.
   */
  readonly keyOfCommand: ((command: Uint8Array) => string | undefined) | undefined;
  readonly budget: ReplyBudget;
  readonly waitingRuns: WaitingRunsByShard;
  requests: number;
  hello(): NodeHello;
  /** Logs a message, once per server. */
  warnOnce(text: string): void;
  countDisconnect(reason: DisconnectReason): void;
}
