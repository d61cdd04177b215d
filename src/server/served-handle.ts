/** The cluster or node as the HTTP and Redis servers see it, and the checks that remote payloads pass on their way in. */

import type { Limits } from '../api/deadline.ts';
import type { CallOptions, ReadOptions, SessionHandle, SessionOptions } from '../api/options.ts';
import type { Routing } from '../api/routing.ts';
import type { MachineStatus, ReshardStatus } from '../api/status/status.ts';
import type { TopKeys, TopKeysOptions } from '../api/top-keys.ts';
import { KEY_HEADROOM_BYTES } from '../base/limits.ts';
import { payloadOfValue } from '../wire/caller-value.ts';

/** The part of a cluster or node that the client endpoint uses. */
export interface ClientTarget {
  propose(key: string, command: Uint8Array, options?: CallOptions): Promise<Uint8Array>;
  read(key: string, query: Uint8Array, options?: ReadOptions): Promise<Uint8Array>;
  session?(options: SessionOptions): Promise<SessionHandle>;
  status(): TargetStatus;
  /**
   * Holds `gate`, which validates commands and queries before they are submitted. `gate` is set only if the state
   * machine was created with `defineMachine`. `knownRules` has the least rules of each shard.
   */
  readonly rollout?: { readonly gate: PayloadGate | undefined; readonly knownRules?: Uint8Array } | undefined;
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
  payloadOf(key: string, value: Uint8Array): Uint8Array;
  basicForm(payload: Uint8Array): Uint8Array;
  admit(payload: Uint8Array, isCommand: boolean, to: Destination): Uint8Array;
}

/** The shard that a payload is sent to, and the caller's routing key if the protocol carries it. */
interface Destination {
  key?: string;
  isShardOf(key: string): boolean;
}

/** Validates a remote caller's command or query, and returns the bytes to submit. Every entrance passes through here. */
export function admitTo(
  target: Pick<ClientTarget, 'rollout'>,
  to: Destination,
  payload: Uint8Array,
  isCommand: boolean,
): Uint8Array {
  return target.rollout?.gate?.admit(payload, isCommand, to) ?? payload;
}

/** Like `admitTo`, for the shard of `key`. */
export function admit(target: ClientTarget, key: string, payload: Uint8Array, isCommand: boolean): Uint8Array {
  const isShardOf = (other: string): boolean => target.shardOf(other) === target.shardOf(key);
  return admitTo(target, { key, isShardOf }, payload, isCommand);
}

const RAW = { kind: 'raw', codec: null } as const;

/** Returns the payload for a body that is only a value. Without a user's machine, the values are those of `kv`. */
export function payloadOfBody(target: ClientTarget, key: string, body: Uint8Array): Uint8Array {
  const gate = target.rollout?.gate;
  if (gate !== undefined) return gate.payloadOf(key, body);
  return (target.routing as Routing).isKvBeside === false ? body : payloadOfValue(RAW, key, body);
}

/** The bytes by which a body may exceed `payloadBytesMax`, because a client adds the routing key for a machine. */
export function keyHeadroom(target: ClientTarget): number {
  return target.rollout?.gate === undefined ? 0 : KEY_HEADROOM_BYTES;
}

/** The fields that the status of a cluster and that of a node have in common. */
export interface TargetStatus {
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

/**
 * Returns a test that holds until a restored node has first been part of a majority. Until then the restore may be a
 * mistake at a minority, and must not draw clients away from the cluster that still serves. A promise is the evidence,
 * because a campaign needs the pre-votes of a majority, and a promise survives restarts.
 */
export function unconfirmedRestore(target: Pick<ClientTarget, 'peers' | 'status'>): () => boolean {
  let isUnconfirmed = target.peers?.members.restoredAt !== undefined;
  return () => {
    isUnconfirmed &&= target.status().shards.every(({ ballot, leader }) => ballot === 0 && leader === 0);
    return isUnconfirmed;
  };
}

/** The shards that have no known leader or have stopped on this node. */
export function unreadyShards(status: TargetStatus): number[] {
  const first = status.id === undefined ? 0 : 1;
  return status.shards.filter(({ leader, error }) => leader < first || error !== undefined).map(({ shard }) => shard);
}
