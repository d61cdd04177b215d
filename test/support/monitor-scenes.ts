/** Cluster states, as a monitor observes them, that the dashboard must show correctly. */
import type { Observation } from '../../src/server/monitor/monitor.ts';
import { Monitor } from '../../src/server/monitor/monitor.ts';

type Member = Observation['nodes'][number];

export interface Scene {
  nodes?: number;
  shards?: number;
  /** Overrides for members, by index. */
  members?: Readonly<Record<number, Partial<Member>>>;
  /** Every shard whose number is a multiple of this has no leader. With 0, all have one. */
  leaderlessEach?: number;
  /** True if no shard has ever had a leader. */
  isNew?: boolean;
  /** True if the last member's disk changes its state each second. */
  flaps?: boolean;
}

export const SCENES: Readonly<Record<string, Scene>> = {
  healthy: {},
  election: { members: { 1: { state: 'starting', restarts: 1 } }, leaderlessEach: 3 },
  'node-down': { shards: 64, members: { 2: { state: 'down' } } },
  'disk-full': { members: { 1: { log: 'full', free: 2e6 } } },
  'slow-disk': { members: { 0: { log: 'slow', flushMs: 148 } } },
  'no-quorum': { members: { 1: { state: 'down' }, 2: { state: 'down' } }, leaderlessEach: 1 },
  'many-shards': { nodes: 5, shards: 4096, members: { 3: { state: 'down' } }, leaderlessEach: 17 },
  'link-cut': { members: { 0: { unlinked: [2] }, 2: { unlinked: [0] } } },
  unheard: { members: { 1: { isHeard: false, behind: null, flushMs: null, free: null, snapshotAgeMs: null } } },
  standby: { nodes: 4, members: { 3: { isNonVoting: true } } },
  starting: { isNew: true, leaderlessEach: 2 },
  'hostile-name': { members: { 1: { name: '<img src=x onerror=document.title="owned">' } } },
};

const STAGES: Observation['stages'] = [
  [0.05, 0.3],
  [0.42, 1.1],
  [0.18, 0.9],
  [0.01, 0.05],
  [0.02, 0.08],
];
const HISTORY_SECONDS = 120;
/** The age of a cluster that is still starting. */
const START_SECONDS = 20;
const RATE = 15_000;

/** Returns a monitor with two minutes of history, whose last seconds show the scenario's problem. */
export function watchScene(scene: Scene, now: number): Monitor {
  const { nodes = 3, shards = 16 } = scene;
  let second = 0;
  const observe = (): Observation => {
    const isTrouble = second > HISTORY_SECONDS - 20;
    const each = scene.leaderlessEach ?? 0;
    const leaders = Array.from({ length: shards }, (_, shard) =>
      each > 0 && (isTrouble || scene.isNew) && shard % each === 0
        ? '-'
        : String(leaderOf(scene, shard, nodes, isTrouble)),
    );
    return {
      nodes: Array.from({ length: nodes }, (_, index) => {
        const member = memberOf(index, isTrouble ? scene.members?.[index] : undefined);
        for (const [other, { state }] of Object.entries(scene.members ?? {}))
          if (isTrouble && state === 'down' && member.state !== 'down') member.unlinked.push(Number(other));
        if (scene.flaps && index === nodes - 1 && second % 2 === 1) member.log = 'slow';
        const calls = { rate: Math.round(RATE * (1 + 0.05 * Math.sin(second / 7))), readRate: 9000, inFlight: 36 };
        return member.state === 'down' || !member.isHeard ? member : { ...member, calls };
      }),
      memory: {
        ...{ keys: 1000 * shards, usedBytes: 2e6 * shards, limitBytes: 0, isFull: false },
        shards: Array.from({ length: shards }, () => [1000, 2e6]),
      },
      leaders: leaders.join(''),
      commands: second * RATE,
      stageSamples: second,
      ...{ p50: 1.4, p99: 2.4 + Math.sin(second / 5) / 4, stages: STAGES, device: 'direct', durable: true, lost: null },
    };
  };
  const monitor = new Monitor({ cluster: 'orders', kind: 'node', self: 0, canBreak: false, observe });
  if (scene.isNew) second = HISTORY_SECONDS - START_SECONDS;
  for (; second <= HISTORY_SECONDS; second += 1) monitor.look(now - (HISTORY_SECONDS - second) * 1000);
  return monitor;
}

function leaderOf({ members }: Scene, shard: number, nodes: number, isTrouble: boolean): number {
  const preferred = shard % nodes;
  const isAway = isTrouble && members?.[preferred] !== undefined;
  return isAway ? (preferred + 1) % nodes : preferred;
}

function memberOf(index: number, changes: Partial<Member> = {}): Member {
  return {
    name: `node ${index + 1}`,
    address: `10.0.0.${index + 1}:7101`,
    url: `http://10.0.0.${index + 1}:7301/`,
    ...{ state: 'up', log: 'sound', votes: true, flushMs: 0.4, behind: 0, isHeard: true, unlinked: [] },
    ...{ free: 212e9, logBytes: 0, kept: 1.1e9, restarts: 0, snapshotAgeMs: 60_000, certificateEnd: null },
    ...changes,
  };
}
