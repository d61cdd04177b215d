/**
 * Compares Synod's low-level command API (lanes) with other engines, called peers here, at equal payload, commands in
 * flight and durability. Debian's C raft library runs a state machine that does nothing, and its replicas are threads
 * of one process that talk over TCP. Redis runs without replicas.
 *
 *   round: C raft ── redis ── Synod ── C raft ── …        the result is the medians and their ratios
 */
import { join } from 'node:path';
import { Histogram } from '../../../src/base/histogram.ts';
import { failureOf } from '../../harness/compare.ts';
import type { Settings } from '../../harness/flags.ts';
import { type BenchCase, type Context, quantiles } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { median } from '../../harness/statistics.ts';
import { warmUp } from '../../harness/thread-time.ts';
import { EngineCluster } from '../../loads/engine-cluster.ts';
import { callAlone } from '../../loads/promise-load.ts';
import { buildRaft, type PeerLoad, type PeerRun, runRaft } from '../../peers/c-raft.ts';
import { missingRedis, runRedis } from '../../peers/redis.ts';
import { respCases } from './resp.bench.ts';

const ROUNDS = 3;
/**
 * After the load has paused, it runs for this long before measuring resumes, so that replies to commands sent before
 * the pause are not counted.
 */
const SETTLE_MS = 100;
/** The number of commands in flight for a single consensus group. C raft and Redis get no faster with more. */
const GROUP_IN_FLIGHT = 4096;

interface Load {
  shards: number;
  inFlight: number;
  /** The number of commands in flight for the engines that Synod is compared with, which are not sharded. */
  peerInFlight: number;
}

export function peersCases({ shards, inFlight }: Settings): BenchCase[] {
  const one = { shards: 1, inFlight: GROUP_IN_FLIGHT, peerInFlight: GROUP_IN_FLIGHT };
  return [
    caseOf('one-group', one),
    caseOf('all-shards', { shards, inFlight, peerInFlight: GROUP_IN_FLIGHT }),
    caseOf('lone', { shards: 1, inFlight: 1, peerInFlight: 1 }),
    ...respCases(),
  ];
}

function caseOf(name: string, load: Load): BenchCase {
  return { suite: 'peers', name, run: (context) => compare(context, load) };
}

/** Runs the load for `ms`, and returns the number of completed commands. */
type Drive = (ms: number) => Promise<number>;

interface Peer {
  /** The engine's name, used as the prefix of its result fields. */
  name: string;
  /** Why this engine cannot run on this host, or undefined if it can. */
  missing?: string | undefined;
  run(directory: string, load: PeerLoad): Promise<PeerRun>;
}

function peersIn(directory: string): Peer[] {
  const built = buildRaft(directory);
  const raft: Omit<Peer, 'name'> =
    'missing' in built
      ? { missing: built.missing, run: () => Promise.reject(new Error(built.missing)) }
      : { run: (place, load) => runRaft(built.program, place, load) };
  return [
    { name: 'cRaft', ...raft },
    { name: 'redis', missing: missingRedis(), run: runRedis },
  ];
}

async function compare({ settings, scratch }: Context, load: Load): Promise<Figures> {
  const peers = peersIn(scratch());
  const there = peers.filter(({ missing }) => missing === undefined);
  const durability = settings.durability === 'memory' ? 'auto' : settings.durability;
  const latency = new Histogram();
  const { shards, inFlight } = load;
  const engine = new EngineCluster(
    { settings: { ...settings, inFlight }, directory: scratch(), durability, shards },
    latency,
  );
  const directory = scratch();
  const { payload: payloadBytes, seconds } = settings;
  const peerLoad = { payloadBytes, inFlight: load.peerInFlight, seconds };
  const runs = there.map((): PeerRun[] => []);
  const own: PeerRun[] = [];
  const failures: Figures = {};
  try {
    const drive = await driverOf(engine, seconds, latency);
    for (let round = 0; round < ROUNDS; round++) {
      for (const [index, peer] of there.entries()) {
        try {
          runs[index].push(await peer.run(join(directory, `${peer.name}-${round}`), peerLoad));
        } catch (error) {
          failures[`${peer.name}Failed`] = failureOf(error);
        }
      }
      await drive(SETTLE_MS);
      latency.reset();
      const opsPerSecond = (await drive(seconds * 1e3)) / seconds;
      own.push({ opsPerSecond, ...quantiles(latency) });
    }
  } finally {
    await engine.close();
  }
  const synod = medians(own);
  const figures: Figures = { shards, inFlight, payloadBytes, durability, ...synod, ...failures };
  for (const [index, { name }] of there.entries())
    if (runs[index].length > 0) Object.assign(figures, beside(name, synod, medians(runs[index])));
  for (const { name, missing } of peers) if (missing !== undefined) figures[`${name}Missing`] = missing;
  return figures;
}

/**
 * Opens and warms up the cluster, and returns a function that puts it under load. The load uses the low-level lane API,
 * unless only one command is in flight. In that case it awaits `propose`, as an application would.
 */
async function driverOf(engine: EngineCluster, seconds: number, latency: Histogram): Promise<Drive> {
  await engine.open();
  if (engine.plan.settings.inFlight > 1) {
    await engine.openLanes();
    return (ms) => engine.drive(ms);
  }
  await engine.awaitLeaders();
  const propose = engine.proposals();
  const drive: Drive = (ms) => callAlone(propose, ms, latency);
  await warmUp(drive, seconds);
  return drive;
}

interface Medians {
  opsPerSecond: number;
  p50Us: number;
}

function medians(runs: readonly PeerRun[]): Medians {
  return { opsPerSecond: middle(runs.map((run) => run.opsPerSecond)), p50Us: middle(runs.map(({ p50 }) => p50)) };
}

function beside(name: string, synod: Medians, peer: Medians): Figures {
  return {
    [`${name}PerSecond`]: peer.opsPerSecond,
    [`${name}Times`]: synod.opsPerSecond / peer.opsPerSecond,
    [`${name}P50Us`]: peer.p50Us,
  };
}

function middle(values: readonly number[]): number {
  return median([...values].sort((a, b) => a - b));
}
