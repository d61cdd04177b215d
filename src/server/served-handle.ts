/**
 * The cluster or node that the HTTP, Redis and monitoring servers serve, which they call their `target`. These types list
 * what the servers use of it, so that they need not import the engine.
 */

import type { Limits } from '../api/deadline.ts';
import type { CallOptions, ReadOptions, SessionHandle, SessionOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import type { MachineStatus, ReshardStatus } from '../api/status/status.ts';
import type { TopKeys, TopKeysOptions } from '../api/top-keys.ts';

export interface ServedHandle {
  propose(key: string, command: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array>;
  session?(options: SessionOptions): Promise<SessionHandle>;
  status(): ServedStatus;
  /**
   * What the node knows about the running version of its machine. `gate` is set only if the machine was created with
   * `defineMachine`. `isUpgrading` is true until the rules of this release begin in a cluster that had earlier ones.
   */
  readonly rollout?: { readonly gate: PayloadGate | undefined; readonly isUpgrading?: boolean } | undefined;
  /** Holds the ids by which clients know a node's cluster (storage/datadir/lineage.ts). */
  readonly peers?: {
    readonly members: { readonly lineage: readonly number[]; readonly restoredAt?: number | undefined };
  };
  shardOf(key: string): number;
  /** How keys map to shards. This is a promise while the node is being resharded. */
  readonly routing: Routing | Promise<Routing>;
  /** While the node is being resharded, returns a promise that resolves afterwards, or rejects at the limits. */
  afterPause?(limits: Limits): Promise<unknown> | undefined;
  /**
   * The latest summary of the cluster's health, as shown on the dashboard. It is undefined unless `monitorListen` is
   * set.
   */
  readonly overview?: object | undefined;
  /** Assesses the cluster's health on request. It is used if there is no `overview`. */
  readonly assess?: (() => Promise<object>) | undefined;
  topKeys?(options: TopKeysOptions): Promise<TopKeys>;
  /** Returns Prometheus text. */
  metrics(): string;
  /**
   * Asks the shard's leader to transfer its leadership to `to`, which is a replica index for an in-process cluster and
   * a node id otherwise.
   */
  transferLeadership(shard: number, to: number): void;
  snapshot(shard: number): void;
  /** Yields a backup of all shards as a sequence of byte chunks. */
  backupParts(options: { timeout: number; signal: AbortSignal }): AsyncGenerator<Uint8Array>;
  /** Replaces the cluster's members. An in-process cluster does not have this method. */
  changeMembers?(
    members: string,
    options: { standbys: readonly number[]; epoch?: number; timeout: number },
  ): Promise<void>;
}

/** Validates a command or query before it is submitted, and returns the bytes to submit (machine/hosting/command-gate). */
interface PayloadGate {
  readonly form: Pick<MachineStatus, 'kind'>;
  /** Returns the command or query for a bare value. */
  payloadOf(key: string, value: Uint8Array): Uint8Array;
  basicForm(payload: Uint8Array): Uint8Array;
  admit(payload: Uint8Array, isCommand: boolean, to: Destination): Uint8Array;
}

/** The shard that a payload is sent to, and the caller's routing key if the protocol carries it. */
export interface Destination {
  key?: string;
  isShardOf(key: string): boolean;
}

/** The fields that the status of a cluster and that of a node have in common. */
export interface ServedStatus {
  /**
   * The node's id; undefined for an in-process cluster. Node ids start at 1, so a node reports a shard without a leader
   * as `leader: 0`. Replica indexes start at 0, so an in-process cluster reports it as `leader: -1`.
   */
  id?: number;
  /** The shards in which this node is a voting member but cannot vote yet. */
  withoutVote?: readonly number[];
  machine?: MachineStatus;
  reshard?: ReshardStatus;
  shards: readonly {
    shard: number;
    leader: number;
    /** At a node, the highest ballot that it has promised. */
    ballot?: number;
    error: string | undefined;
    /** The reason why the shard currently rejects commands, such as a full disk; undefined if it accepts them. */
    refusal?: string | undefined;
  }[];
}
