/** Draws a mix of callers that three nodes can serve with time to spare. capacity-scene.ts plays it. */
import type { Prng } from '../../../../src/base/prng.ts';

/** How a patient call is limited. Only `timeout` is anywhere near its latency. */
const PATIENCES = ['default', 'timeout', 'long signal', 'idle signal', 'shared signal'] as const;

export interface CallerPlan {
  /** The index of its node, of which 0 leads. */
  host: number;
  /** Undefined for an embedded caller. */
  roundTripMs: number | undefined;
  kind: 'command' | 'command with id' | 'put' | 'query';
  perSecond: number;
  patiences: (typeof PATIENCES)[number][];
  /** The share of calls whose limit is about their latency, and which may therefore fail. */
  hastyShare: number;
  hastyLimit: 'timeout' | 'signal';
}

export interface QueuePlan {
  /** The workers that are killed with all of the first jobs, which then become suspects. */
  kills: number;
  suspects: number;
  suspectMs: number;
  ttlMs: number;
  /** The jobs that outlast the scene. */
  longJobs: number;
}

export interface Plan {
  shards: number;
  /** The cost of a command or query, and the share of the leader's time that all of them take. */
  costMs: number;
  load: number;
  peersRoundTripMs: number;
  callers: CallerPlan[];
  /** Stale queries in a loop. At a follower they take all the time they get. At the leader they are part of `load`. */
  readers: { host: number; count: number; costMs: number }[];
  /** How long the disks or the processes of all nodes stall, once. */
  stallMs: number;
  stalled: 'disks' | 'processes';
  queue: QueuePlan | undefined;
}

/** The share of the leader's time that one of its readers takes. */
export const LEADER_READER_LOAD = 0.1;
const PER_SECOND_MAX = 40;

export function drawPlan(prng: Prng): Plan {
  const [costMs, load] = [prng.pick([0, 5, 20, 40, 40]), prng.pick([0.4, 0.6, 0.75, 0.75])];
  const readers = [0, 1, 2]
    .filter(() => prng.chance(0.3))
    .map((host) => ({ host, count: host === 0 ? 1 : prng.pick([2, 16]), costMs: prng.pick([10, 40]) }));
  // If both followers run long queries, no majority votes promptly, and the capacity drops.
  if (readers.at(-2)?.host === 1) for (const reader of readers) reader.costMs = 10;
  const callersLoad = load - (readers[0]?.host === 0 ? LEADER_READER_LOAD : 0);
  const count = prng.range(1, 4);
  const perSecond = Math.min(PER_SECOND_MAX, (1000 * callersLoad) / costMs) / count;
  const callers = Array.from({ length: count }, () => drawCaller(prng, perSecond));
  return {
    ...{ shards: prng.pick([1, 1, 4]), costMs, load, peersRoundTripMs: prng.pick([1, 1, 20]), callers, readers },
    stallMs: prng.pick([0, 0, 300, 800]),
    stalled: prng.pick(['disks', 'processes'] as const),
    queue: prng.chance(0.3) ? drawQueue(prng) : undefined,
  };
}

function drawCaller(prng: Prng, perSecond: number): CallerPlan {
  return {
    host: prng.pick([0, 0, 1, 2]),
    roundTripMs: prng.pick([undefined, undefined, 1, 60, 200]),
    kind: prng.pick(['command', 'command', 'command with id', 'put', 'query'] as const),
    perSecond,
    patiences: [prng.pick(PATIENCES), prng.pick(PATIENCES)],
    hastyShare: prng.pick([0, 0.03, 0.2]),
    hastyLimit: prng.pick(['timeout', 'signal', 'signal'] as const),
  };
}

function drawQueue(prng: Prng): QueuePlan {
  return {
    ...{ kills: prng.pick([1, 2, 2]), suspects: prng.pick([3, 12]), suspectMs: prng.pick([100, 1000]) },
    ...{ ttlMs: prng.pick([3000, 4000]), longJobs: prng.pick([0, 1, 2]) },
  };
}
