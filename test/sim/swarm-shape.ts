/**
 * Derives the size and kind of a simulated cluster from a seed. All tools use this, so that a seed means the same run
 * everywhere.
 */
import type { SimOptions } from './simulator.ts';

/** The maximum number of groups in a run. */
export const GROUPS_MAX = 16;

export type SwarmShape = Pick<
  SimOptions,
  'replicas' | 'clients' | 'groups' | 'nodes' | 'changes' | 'grants' | 'notices'
>;

/** Settings that are fixed for all runs. A value of 0 lets the seed decide. */
export interface FixedShape {
  replicas: number;
  clients: number;
  groups: number;
  /** 1 to add and remove members in every run. */
  changes: number;
  /** 1 to run nodes with read grants in every run. */
  grants: number;
  /** 1 to run three nodes with forced vote notices in every run. */
  notices: number;
}

export function swarmShape(seed: number, fixed?: FixedShape): Required<SwarmShape> {
  const hasNotices = fixed?.notices === 1;
  return {
    replicas: fixed?.replicas || (seed % 5 < 2 && !hasNotices ? 5 : 3),
    clients: fixed?.clients || 3 + (seed % 4),
    groups: fixed?.groups || (seed % 4 === 0 ? 3 : 1),
    nodes: fixed?.grants === 1 || hasNotices || seed % 3 === 0,
    grants: fixed?.grants === 1 || seed % 9 === 3,
    notices: hasNotices || ((fixed?.grants === 1 || seed % 3 === 0) && seed % 11 < 7),
    changes: fixed?.changes === 1 || seed % 7 === 3 || ((fixed?.grants === 1 || hasNotices) && seed % 7 === 5),
  };
}
