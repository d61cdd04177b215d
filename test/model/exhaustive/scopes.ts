/** The bounded scenarios of the exhaustive search. Each limits which events may occur, and how often. */
import type { Quorums } from '../../../src/paxos/quorum.ts';
import type { InputName } from './node-inputs.ts';

export interface Scope {
  name: string;
  members: number;
  quorums?: Quorums;
  slots: number;
  /** How often each member may campaign, propose, crash, and see a time jump that triggers its retransmissions. */
  campaigns: readonly number[];
  proposals: readonly number[];
  crashes: readonly number[];
  jumps: readonly number[];
  /**
   * For each member, the bit mask of the voters that its stop-sign names. It is 0 or absent if the member proposes no
   * stop-sign.
   */
  next?: readonly number[];
  /** For each member, the inputs that its node gives it, in this order and at any time. */
  inputs?: readonly (readonly InputName[])[];
  /** The mask of the members that start with an unverified directory. */
  unverified?: number;
  /** If true, a follower has forwarded every proposal and has asked for vote notices. */
  notices?: boolean;
  /** The limits on crashes and time jumps, summed over all members. */
  crashesMax: number;
  jumpsMax: number;
  /** The number of states after which the search stops, if the scope is too large to complete. */
  statesMax?: number;
}

/** No search goes beyond this many states, which take about 600 MiB. */
export const STATES_MAX = 5_000_000;
const FIRST_STATES = 500_000;

const NONE = [0, 0, 0];

/** The slots that can hold a value. A new epoch fills its first slot with a no-op, even beyond `slots` (M10). */
export const usedSlots = ({ slots, next }: Scope): number => (next === undefined ? slots : slots + 1);

export function scopeOf(name: string): Scope {
  const scope = SCOPES.find((one) => one.name === name);
  if (scope === undefined) throw new Error(`unknown scope '${name}': use ${SCOPES.map((one) => one.name).join(', ')}`);
  return scope;
}

const PLAIN_SCOPES: readonly Scope[] = [
  {
    name: 'duel',
    members: 3,
    slots: 1,
    campaigns: [1, 1, 0],
    proposals: [1, 1, 0],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'duel-crash',
    members: 3,
    slots: 1,
    campaigns: [1, 1, 0],
    proposals: [1, 1, 0],
    crashes: [1, 1, 1],
    jumps: NONE,
    crashesMax: 1,
    jumpsMax: 0,
  },
  {
    name: 'two-slots',
    members: 3,
    slots: 2,
    campaigns: [1, 1, 0],
    proposals: [2, 2, 0],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'two-slots-crash',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 2,
    campaigns: [1, 1, 0],
    proposals: [2, 2, 0],
    crashes: [1, 1, 1],
    jumps: NONE,
    crashesMax: 1,
    jumpsMax: 0,
  },
  {
    name: 'three-ballots',
    members: 3,
    slots: 1,
    campaigns: [2, 1, 0],
    proposals: [1, 1, 0],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'again-after-crash',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 1,
    campaigns: [2, 1, 0],
    proposals: [1, 1, 0],
    crashes: [1, 0, 0],
    jumps: NONE,
    crashesMax: 1,
    jumpsMax: 0,
  },
  {
    name: 'change',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 2,
    campaigns: [1, 1, 0],
    proposals: [1, 1, 0],
    next: [0b110, 0, 0],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'two-changes',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 2,
    campaigns: [1, 1, 0],
    proposals: [0, 1, 0],
    next: [0b110, 0b011, 0],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'change-crash',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 2,
    campaigns: [1, 1, 0],
    proposals: [0, 1, 0],
    next: [0b110, 0, 0],
    crashes: [1, 1, 1],
    jumps: NONE,
    crashesMax: 1,
    jumpsMax: 0,
  },
  {
    name: 'retry',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 1,
    campaigns: [1, 1, 0],
    proposals: [1, 0, 0],
    crashes: NONE,
    jumps: [1, 1, 0],
    crashesMax: 0,
    jumpsMax: 1,
  },
  {
    name: 'inputs',
    members: 3,
    slots: 1,
    campaigns: [1, 1, 0],
    proposals: [1, 1, 0],
    inputs: [['is held', 'is released'], ['may not lead', 'may lead', 'loses its image'], []],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'restore',
    members: 3,
    slots: 1,
    campaigns: [1, 1, 0],
    proposals: [1, 1, 0],
    inputs: [[], ['begins a restore', 'ends a restore'], []],
    crashes: NONE,
    jumps: NONE,
    crashesMax: 0,
    jumpsMax: 0,
  },
  {
    name: 'accepted',
    statesMax: FIRST_STATES,
    members: 3,
    slots: 1,
    campaigns: [1, 0, 0],
    proposals: [1, 0, 0],
    inputs: [['is accepted without member 2, and awaits member 1', 'is held'], [], []],
    unverified: 0b001,
    crashes: NONE,
    jumps: [2, 0, 0],
    crashesMax: 0,
    jumpsMax: 2,
  },
];

function withNotices(name: string): Scope {
  const scope = PLAIN_SCOPES.find((one) => one.name === name) as Scope;
  return { ...scope, name: `${name}-notices`, notices: true };
}

export const SCOPES: readonly Scope[] = [
  ...PLAIN_SCOPES,
  ...['duel', 'duel-crash'].map(withNotices),
  ...['two-slots', 'change', 'retry'].map((name) => ({ ...withNotices(name), statesMax: FIRST_STATES })),
];
