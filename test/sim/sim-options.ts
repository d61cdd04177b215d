/** What a run of the simulator is told, and what it tells. */
import type { MemberIndex } from '../../src/base/types.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';
import type { SimMember } from './sim-member.ts';

export interface SimOptions {
  seed: number;
  ticks: number;
  replicas: number;
  clients: number;
  /** Groups that share each member's log; client c asks group c modulo groups. 1 where nothing is said. */
  groups?: number;
  /** Every member is a node: clients live and die with one, which forwards what they ask. */
  nodes?: boolean;
  /** Members come and go. */
  changes?: boolean;
  /** Draw the fault mix from the seed. */
  swarm: boolean;
  /** Overrides, for shrinking. */
  faults?: FaultMix;
  /** From a tick on frames pass only from the first to the second of these pairs, until everything is healed. */
  mesh?: { fromTick: number; links: readonly (readonly [MemberIndex, MemberIndex])[] };
  /** Plays the application: called in every tick, after members started and before their turns. */
  onTick?: (tick: number, members: readonly SimMember[]) => void;
}

export interface SimResult {
  seed: number;
  violation: string;
  ticks: number;
  events: number;
  chosen: number;
  acknowledged: number;
  /** Before everything was healed. */
  acknowledgedUnderFaults: number;
  /** The same, of the client that had fewest. */
  acknowledgedLeast: number;
  reads: number;
  elections: number;
  counts: FaultCounts;
  /** Histories of keys judged without the witness. */
  judgements: number;
  faults: FaultMix;
  trace: string[];
}
