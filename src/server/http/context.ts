/** What an HTTP route handler receives, and what it needs from the cluster or node that it serves. */

import type { ProposeOptions, ReadOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import type { HttpSessions, OpenSession } from './sessions.ts';

export interface RouteContext {
  target: ClientTarget;
  sessions: HttpSessions;
  payloadBytesMax: number;
  timeoutMs: number;
  /** The key that a command or query names by itself, where the machine is known to have one. */
  keyOfCommand?: ((command: Uint8Array) => string | undefined) | undefined;
  /** Prometheus text of the endpoint itself. */
  ownMetrics(): string;
}

/** What the client endpoint serves: the part of a cluster or a node that it needs, and no more. */
export interface ClientTarget {
  propose(key: string, command: Uint8Array, options?: ProposeOptions): Promise<Uint8Array>;
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array>;
  session?: OpenSession;
  status(): TargetStatus;
  shardOf(key: string): number;
  /** A promise while a new node has not met the others. */
  readonly routing: Routing | Promise<Routing>;
  /** What its monitor saw last, where it has one. */
  readonly overview?: object | undefined;
  /** Prometheus text. */
  metrics(): string;
  /** To a replica of a cluster, or a node by its id. */
  transferLeadership(shard: number, to: number): void;
  snapshot(shard: number): void;
  /** A backup of all shards, piece by piece. */
  backupParts(options: { timeout: number; signal: AbortSignal }): AsyncGenerator<Uint8Array>;
  /** Undefined where all members live in one process. */
  changeMembers?(
    members: string,
    options: { standbys: readonly number[]; epoch: number | undefined; timeout: number },
  ): Promise<void>;
}

/** What a cluster's and a node's status have in common. */
export interface TargetStatus {
  /** Of a node: its id. Nodes count from 1, so 0 means nobody; replicas of a cluster count from 0, so -1 does. */
  id?: number;
  /** Shards in which a node should vote but does not yet. */
  withoutVote?: readonly number[];
  shards: readonly {
    shard: number;
    leader: number;
    error: string | undefined;
    /** Why no commands are taken for now. */
    refusal?: string | undefined;
  }[];
}

/** The shards that have no known leader or have stopped on this node. */
export function unreadyShards(status: TargetStatus): number[] {
  const first = status.id === undefined ? 0 : 1;
  return status.shards.filter(({ leader, error }) => leader < first || error !== undefined).map(({ shard }) => shard);
}
