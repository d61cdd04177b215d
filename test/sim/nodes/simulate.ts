/**
 * The node simulator: whole nodes, from `openNode` down, on a simulated operating system. It covers what lies around
 * the consensus core: handshakes, probes, directory states, joins, `accept`, backup, restore and recover.
 *
 *   seed ─▶ bootstrap with one to three voters ─▶ random episodes, under client load ─▶ every member serves
 *
 * The same seed on the same commit gives the same run.
 */
import { Prng } from '../../../src/base/prng.ts';
import type { NodeOptions } from '../../../src/config/index.ts';
import { loadHostedMachine } from '../../../src/machine/load.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { Disk } from './disk.ts';
import { EPISODES } from './episodes.ts';
import { History } from './history.ts';
import { Operator } from './operator.ts';
import { System } from './system.ts';
import { Process, World } from './world.ts';

export const EPISODES_PER_SEED = 3;

export interface NodesResult {
  seed: number;
  /** Empty if the run passed. */
  violation: string;
  virtualMs: number;
  events: number;
  /** How often each episode and situation occurred, and the number of answered `writes` and `reads`. */
  counts: Record<string, number>;
  /** The operator's steps and the nodes' log lines. */
  trace: string[];
}

export type Script = (operator: Operator) => Promise<void>;

/** Ticks are long, because idle ticks would take most of the time. The timeouts are those of production. */
function drawSettings(prng: Prng): NodeOptions {
  return {
    ...{ shards: prng.pick([1, 1, 2]), workers: 1, native: 'off', transport: 'tcp', timeStages: false },
    ...{ tickMs: 50, heartbeatTicks: 2, electionTimeoutTicks: 9, electionJitterTicks: 6 },
    ...{ compileEarly: false, payloadBytesMax: 1 << 12, laneBytes: 1 << 14, startTimeoutMs: 10_000 },
    snapshotLogBytes: prng.pick([0, 0, 1 << 16]),
  };
}

/**
 * Runs the seeds in order, and passes each result to `onResult`, which returns false to stop. Meanwhile the timers,
 * sockets and threads of this process are simulated ones.
 */
export async function simulateNodes(
  seeds: Iterable<number>,
  onResult: (result: NodesResult) => boolean,
  script: Script = randomEpisodes(EPISODES_PER_SEED),
  settings: NodeOptions = {},
): Promise<void> {
  // Loading takes real time, so it happens before time becomes virtual.
  await loadHostedMachine(String(settings.machine ?? 'kv'));
  loadNative('auto');
  const system = new System();
  try {
    for (const seed of seeds) if (!onResult(await simulateSeed(system, seed, script, settings))) return;
  } finally {
    system.restore();
  }
}

export function seedsFrom(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, index) => first + index);
}

async function simulateSeed(system: System, seed: number, script: Script, settings: NodeOptions): Promise<NodesResult> {
  const prng = new Prng(seed).fork('operator');
  const world = new World(seed, new Process(0, new Disk()));
  const history = new History((text) => world.fail(text));
  const lines: string[] = [];
  const trace = (text: string): void => void lines.push(`${(world.now / 1000).toFixed(3).padStart(8)} ${text}`);
  const network = system.begin(world);
  network.latencyMs = prng.pick([0.2, 2, 15]);
  const operator = new Operator(
    { world, history, settings: { ...drawSettings(prng), ...settings }, trace },
    network,
    prng,
  );
  await world.run(() => script(operator));
  const counts = { ...operator.counts, writes: history.writes, reads: history.reads };
  return { seed, violation: world.violation, virtualMs: world.now, events: world.events, counts, trace: lines };
}

export function randomEpisodes(count: number): Script {
  return (operator) => play(operator, count);
}

async function play(operator: Operator, episodes: number): Promise<void> {
  const { prng } = operator;
  const founders = await operator.bootstrap(new Array<number>(prng.pick([1, 1, 1, 2, 3, 3])).fill(0));
  operator.keepCopy(prng.pick(founders));
  for (let left = episodes; left > 0; left--) {
    const possible = Object.entries(EPISODES).filter(([, episode]) => episode.isPossible(operator));
    const [name, episode] = prng.pick(
      possible.flatMap((entry) => Array.from({ length: entry[1].weight }, () => entry)),
    );
    operator.count(name);
    await episode.run(operator);
    await operator.ready();
    await operator.expectService(prng.pick(operator.members));
  }
  await Promise.all(operator.members.map((host) => operator.expectService(host)));
}
