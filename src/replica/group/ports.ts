/**
 * The interfaces that a group driver needs from its environment: a clock for leases, and an observer of the group's
 * progress.
 * @hot
 */

import type { MemberIndex, Slot } from '../../base/types.ts';
import type { MemberSet } from '../../paxos/member-set.ts';
import { HEARTBEAT, HEARTBEAT_REPLY, READ_INDEX, READ_INDEX_REPLY } from '../../paxos/message.ts';

/** A monotonic clock. `read` stores the milliseconds in `ms[0]`, which avoids boxing a double. */
export interface DriverClock {
  readonly ms: Float64Array;
  read(): void;
  /** Replaces `Date.now` in a simulation. */
  wallMs?(): number;
}

/** A clock that never advances, for groups without leases. */
export const STILL_CLOCK: DriverClock = { ms: new Float64Array(1), read: () => {} };

/**
 * Returns true for message kinds that grant or rely on a lease or a read grant. The clock must be read again before
 * such a message is handled, because the process may have been paused since the last reading (rule S21).
 */
export function isTimed(kind: number): boolean {
  return kind === HEARTBEAT || kind === HEARTBEAT_REPLY || kind === READ_INDEX || kind === READ_INDEX_REPLY;
}

/**
 * Handles a network frame that is not for the Paxos core, such as a snapshot part or forwarded commands. The frame's
 * payload starts at `offset` of `bytes`.
 */
export type SideFrameHandler = (message: Float64Array, bytes: Uint8Array, offset: number) => void;

/** The readers that use a group's read grant (replica/requests/granted-reads). */
export interface GrantReaders {
  /** Marks what the value at `offset` may change. It is called before the replica votes for it (rule W6). */
  onAccept(message: Float64Array, bytes: Uint8Array, words: Int32Array, offset: number): void;
  onApplied(): void;
  onTick(): void;
  /** Called when the last reader has gone, and the grant is returned. */
  onUnused(): void;
  /** Returns the read index of the query records in [from, end), or -1 if the leader must be asked for it. */
  indexFor(bytes: Uint8Array, words: Int32Array, from: number, end: number): Slot;
}

/**
 * Is notified as a group's role, commit watermark and applied watermark change. In production it writes the group's
 * status to shared memory, and in the simulator it feeds the correctness checkers.
 */
export interface GroupObserver {
  onRole(role: number, leadershipSerial: number, leader: MemberIndex, ballot: number): void;
  onCommit(commitWatermark: Slot, ballot: number): void;
  /** Called with the commit watermark in a leader's message, before this replica starts to follow that leader. */
  onLeaderCommit?(commitWatermark: Slot): void;
  /** Called with `GroupDriver.votesEnd` for each vote, before it is sent. */
  onVote?(votesEnd: Slot): void;
  onApplied(appliedWatermark: Slot, digest: number, commands: number): void;
  /**
   * Called when the members of the group's current epoch (membership configuration) become known. It is not called for
   * the initial members.
   */
  onMembers?(set: MemberSet): void;
  /**
   * Called on the leader after comparing its digest of all state machine replies below slot `watermark` with the digest
   * of `member`.
   */
  onDigest?(member: MemberIndex, watermark: Slot, isEqual: boolean): void;
  /** Called when a quorum agrees with this replica's replies below `watermark`, and `member` does not. */
  onOutvoted?(member: MemberIndex, watermark: Slot): void;
  /** Called when this replica has been in doubt about its replies below `watermark` for a while. */
  onDispute?(watermark: Slot): void;
  /** Called when this replica's doubt has ended, because a quorum agrees with it. */
  onConfirmed?(): void;
  /** Called when the log of node `nodeId` is found to differ from this replica's. The id is 0 if it is unknown. */
  onFork?(nodeId: number): void;
}
