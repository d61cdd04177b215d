/** The options and the result of a simulator run. */
import type { MemberIndex } from '../../src/base/types.ts';
import type { FaultCounts } from './fault-counts.ts';
import type { FaultMix } from './faults.ts';
import type { SimMember } from './sim-member.ts';

export interface SimOptions {
  /** Extends the deadline after healing, for links that are too narrow to carry a snapshot in time. */
  extraHealTicks?: number;
  seed: number;
  ticks: number;
  replicas: number;
  clients: number;
  /** The number of groups that share each member's log, 1 by default. Client c uses group `c % groups`. */
  groups?: number;
  /**
   * If true, each member is a separate node. A client runs in one node, which forwards its requests, and dies with that
   * node.
   */
  nodes?: boolean;
  /** If true, members are added and removed during the run. */
  changes?: boolean;
  /** If true, the nodes use read grants. It needs `nodes`. */
  grants?: boolean;
  /** If true, every link counts as far and vote notices never pause, so reads overlap and meet them. It needs `nodes`. */
  notices?: boolean;
  /** Draw the fault mix from the seed. */
  swarm: boolean;
  /** An explicit fault mix, which overrides `swarm`. Shrinking uses it. */
  faults?: FaultMix;
  /** Keeps only the listed [from, to] link directions up, from `fromTick` until all faults are healed. */
  mesh?: { fromTick: number; links: readonly (readonly [MemberIndex, MemberIndex])[] };
  /**
   * Lets a test act as the application. It is called in every tick, after members have restarted and before they do any
   * work.
   */
  onTick?: (tick: number, members: readonly SimMember[]) => void;
  /** Is called for every frame that a member sends. The frame begins at `words[start]`. */
  onFrame?: (to: MemberIndex, words: Int32Array, start: number) => void;
}

export interface SimResult {
  seed: number;
  violation: string;
  ticks: number;
  events: number;
  chosen: number;
  acknowledged: number;
  /** The number of commands acknowledged before the faults were healed. */
  acknowledgedUnderFaults: number;
  /** The lowest number of commands that any one client had acknowledged before the faults were healed. */
  acknowledgedLeast: number;
  reads: number;
  elections: number;
  counts: FaultCounts;
  /** The number of keys whose history was checked for linearizability by values and times alone. */
  judgements: number;
  faults: FaultMix;
  trace: string[];
}
