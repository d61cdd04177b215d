/** What the life of a simulated member tells those who judge it. */

import type { GroupId, MemberIndex, Slot } from '../../src/base/types.ts';
import type { MemberSet } from '../../src/paxos/member-set.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { Forwarding } from '../../src/replica/requests/forwarding.ts';
import type { GroupRunner } from '../../src/replica/worker/group-runner.ts';
import type { GroupScheduler } from '../../src/replica/worker/scheduler.ts';
import type { RecoveredRecord } from '../../src/storage/wal/wal.ts';
import type { MonotonyChecker } from './checkers.ts';
import type { SimDevice } from './sim-disk.ts';
import type { SimMachine } from './sim-machine.ts';

/** One group of a living member. */
export interface LifeGroup {
  host: GroupRunner;
  driver: GroupDriver;
  machine: SimMachine;
  /** Undefined where all members live in one process. */
  desk: Forwarding | undefined;
  monotony: MonotonyChecker;
}

export interface Life {
  device: SimDevice;
  host: GroupScheduler;
  groups: LifeGroup[];
  hasFailed: boolean;
}

/** What a member shows to the simulator. */
export interface MemberEvents {
  onApplied(member: MemberIndex, group: GroupId, watermark: number, digest: number): void;
  onLeader(member: MemberIndex, group: GroupId, ballot: number): void;
  /** A life begins: what it holds is shown by onRecord, from its recovery on. */
  onStart(member: MemberIndex): void;
  /** A record is durable, and everything before it. */
  onRecord(member: MemberIndex, record: RecoveredRecord): void;
  onRecovered(member: MemberIndex, life: Life): void;
  onCommit(member: MemberIndex, group: GroupId, watermark: Slot): void;
  /** It knows the members of an epoch that begins at `first`. */
  onMembers(member: MemberIndex, group: GroupId, set: MemberSet, first: Slot): void;
  /** The member must go down now: its power went at a persist point, or its worker could not go on. */
  onDown(member: MemberIndex, why: string): void;
  onViolation(text: string): void;
  /** The machine of a group threw at a command that every machine throws at. */
  onPoisoned(group: GroupId): void;
}
