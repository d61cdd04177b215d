/** The running state of a simulated member, and the events that it reports to the simulator's checkers. */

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

/** One group of a running member. */
export interface LifeGroup {
  host: GroupRunner;
  driver: GroupDriver;
  machine: SimMachine;
  /** Forwards client requests to the leader. It is undefined if all members run in one process. */
  forwarding: Forwarding | undefined;
  monotony: MonotonyChecker;
}

export interface Life {
  device: SimDevice;
  host: GroupScheduler;
  groups: LifeGroup[];
  hasFailed: boolean;
}

/** The events that a member reports to the simulator. */
export interface MemberEvents {
  onApplied(member: MemberIndex, group: GroupId, watermark: number, digest: number): void;
  onLeader(member: MemberIndex, group: GroupId, ballot: number): void;
  /** Called when a member starts. `onRecord` then reports each record that it recovers or writes. */
  onStart(member: MemberIndex): void;
  /** Called when a record and all earlier records of its log are durable. */
  onRecord(member: MemberIndex, record: RecoveredRecord): void;
  onRecovered(member: MemberIndex, life: Life): void;
  onCommit(member: MemberIndex, group: GroupId, watermark: Slot): void;
  /** Called when a member learns the member set of an epoch that begins at slot `first`. */
  onMembers(member: MemberIndex, group: GroupId, set: MemberSet, first: Slot): void;
  /** Called when the member must crash now, because of a power cut at a persist point or a failure of its worker. */
  onDown(member: MemberIndex, why: string): void;
  onViolation(text: string): void;
  /** Called when a group's machine throws on the injected poison command, as it does on every replica. */
  onPoisoned(group: GroupId): void;
}
