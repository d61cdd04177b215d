/** What a worker tells resharding about a shard whose successors are built while it serves. */
import type { Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import type { HistoryIdentity } from './history-identity.ts';

/** What distinguishes a shard's state from a snapshot that was taken after tracking began. */
export interface ShardChanges {
  /** The first chunk of an image. */
  head: Uint8Array;
  sessionSerial: number;
  /** The changes of the store (machine/kv/image). */
  records: Uint8Array;
}

/** Without any field, a request only asks for the shard's position. */
export interface TrackingRequest {
  /** Begins to track changed keys in this much memory, or stops if it is 0. */
  bytesMax?: number;
  /** Asks for the changes so far, which are read before `bytesMax` takes effect. */
  wantsChanges?: boolean;
  /** Stops the shard's timers. */
  isFinal?: boolean;
}

export interface TrackedShard {
  applied: Slot;
  logTimeMs: number;
  history: HistoryIdentity | undefined;
  /** Undefined if the members have never changed. */
  members: MemberSet | undefined;
  /** Undefined unless they were asked for and are still known. */
  changes: ShardChanges | undefined;
}
