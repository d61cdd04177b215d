/** What an HTTP route handler receives, and what it needs from the cluster or node that it serves. */

import type { ProposeOptions, ReadOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import type { HttpSessions, OpenSession } from './sessions.ts';

export interface RouteContext {
  target: ClientTarget;
  sessions: HttpSessions;
  payloadBytesMax: number;
  timeoutMs: number;
  /** Extracts the key from a command or query. It is set only if the machine's format is known. */
  keyOfCommand?: ((command: Uint8Array) => string | undefined) | undefined;
  /** Returns the endpoint's own metrics as Prometheus text. */
  ownMetrics(): string;
}

/** The part of a cluster or node that the client endpoint uses. */
export interface ClientTarget {
  propose(key: string, command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array>;
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array>;
  session?: OpenSession;
  status(): TargetStatus;
  /**
   * `gate` validates payloads before they are submitted. It is set if the state machine was made by `defineMachine`.
   */
  readonly rollout?: { readonly gate: PayloadGate | undefined } | undefined;
  shardOf(key: string): number;
  /** How keys map to shards. On a new node, this is a promise until the node has first connected to its peers. */
  readonly routing: Routing | Promise<Routing>;
  /** The monitor's latest overview, if there is a monitor. */
  readonly overview?: object | undefined;
  /** Returns Prometheus text. */
  metrics(): string;
  /** `to` is a replica index in a cluster, and a node id on a node. */
  transferLeadership(shard: number, to: number): void;
  snapshot(shard: number): void;
  /** Yields a backup of all shards in parts. */
  backupParts(options: { timeout: number; signal: AbortSignal }): AsyncGenerator<Uint8Array>;
  /** Replaces the cluster's members. An in-process cluster does not have this method. */
  changeMembers?(
    members: string,
    options: { standbys: readonly number[]; epoch: number | undefined; timeout: number },
  ): Promise<void>;
}

/** Validates a command or query before it is submitted, and returns the bytes to submit (machine/command-gate). */
interface PayloadGate {
  admit(payload: Uint8Array, isCommand: boolean, to: { key?: string; isShardOf(key: string): boolean }): Uint8Array;
}

/**
 * Validates a command or query for the shard of `key`, and returns the bytes to submit. If the target has no
 * `PayloadGate`, the payload is returned unchanged.
 */
export function admit(target: ClientTarget, key: string, payload: Uint8Array, isCommand: boolean): Uint8Array {
  const isShardOf = (other: string): boolean => target.shardOf(other) === target.shardOf(key);
  return target.rollout?.gate?.admit(payload, isCommand, { key, isShardOf }) ?? payload;
}

/** The fields that the status of a cluster and that of a node have in common. */
export interface TargetStatus {
  /**
   * The node's id; undefined for an in-process cluster. Node ids start at 1, so a node reports a shard without a leader
   * as `leader: 0`. Replica indexes start at 0, so an in-process cluster reports it as `leader: -1`.
   */
  id?: number;
  /** Shards in which a node should vote but does not yet. */
  withoutVote?: readonly number[];
  shards: readonly {
    shard: number;
    leader: number;
    error: string | undefined;
    /** Why the shard currently rejects commands. */
    refusal?: string | undefined;
  }[];
}

/** The shards that have no known leader or have stopped on this node. */
export function unreadyShards(status: TargetStatus): number[] {
  const first = status.id === undefined ? 0 : 1;
  return status.shards.filter(({ leader, error }) => leader < first || error !== undefined).map(({ shard }) => shard);
}
