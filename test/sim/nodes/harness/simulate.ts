/**
 * The node simulator: whole nodes, from `openNode` down, on a simulated operating system. A run follows either a script
 * or the story of its seed. The same seed on the same commit gives the same run.
 */

import { Prng } from '../../../../src/base/prng.ts';
import type { NodeOptions } from '../../../../src/config/index.ts';
import type { HostedFactory } from '../../../../src/machine/hosted-machine.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { Disk } from '../system/disk.ts';
import type { Network } from '../system/network.ts';
import { System } from '../system/system.ts';
import { Process, World } from '../system/world.ts';
import { History } from './history.ts';
import type { Surroundings } from './host.ts';
import { RELEASES, urlOf } from './ledger.ts';
import { Operator } from './operator.ts';
import { ReplicaOracle } from './replicas.ts';
import { Story, type StoryOptions } from './story.ts';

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
  /** These are empty for a script. See `Story` and `Coverage`. */
  summary: string[];
  parts: string[];
  pairs: Record<string, number>;
}

/** The shares of the stories that have these parts. Tests select lower seeds for their stories, so those have none. */
const LATE_SHARES = { partitions: 0.15, archive: 0.25, cold: 0.3 };
const LATE_FROM_SEED = 5000;
/** The share of those later stories in which callers confirm their reads at any distance. Most links are far. */
const FAR_STANDINGS_SHARE = 0.7;

export type Script = (operator: Operator) => Promise<void>;

/** Ticks are long, because idle ticks would take most of the time. The timeouts are those of production. */
function drawSettings(prng: Prng): NodeOptions {
  return {
    ...{ shards: prng.pick([1, 1, 2]), workers: 1, native: 'off', transport: 'tcp', timeStages: false },
    ...{ tickMs: 50, heartbeatTicks: 2, electionTimeoutTicks: 9, electionJitterTicks: 6 },
    ...{ payloadBytesMax: 1 << 12, laneBytes: 1 << 14, startTimeoutMs: 10_000 },
    snapshotLogBytes: prng.pick([0, 0, 1 << 16]),
  };
}

/** Loading takes real time, so it happens before time becomes virtual. */
async function loadMachines(names: readonly string[]): Promise<Map<string, HostedFactory>> {
  const factories = new Map<string, HostedFactory>();
  for (const name of names) factories.set(name, await loadHostedMachine(name));
  return factories;
}

/**
 * Runs the seeds in order, and passes each result to `onResult`, which returns false to stop. Meanwhile the timers,
 * sockets and threads of this process are simulated ones.
 */
export async function simulateNodes(
  seeds: Iterable<number>,
  onResult: (result: NodesResult) => boolean,
  script: Script | StoryOptions = {},
  settings: NodeOptions = {},
): Promise<void> {
  const releases = typeof script === 'function' ? [] : RELEASES.map(urlOf);
  const factories = await loadMachines([String(settings.machine ?? 'kv'), ...releases]);
  const system = new System();
  try {
    for (const seed of seeds) {
      const world = new World(seed, new Process(0, new Disk()));
      const run = new Run(seed, world, system.begin(world), settings);
      if (typeof script !== 'function')
        ReplicaOracle.current = new ReplicaOracle(run.operator, new Prng(seed).fork('replicas'), factories);
      if (!onResult(await run.play(script))) return;
    }
  } finally {
    system.restore();
  }
}

export function seedsFrom(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, index) => first + index);
}

/** One seed, in a simulated or a real world. */
export class Run {
  readonly operator: Operator;
  story: Story | undefined;
  readonly #seed: number;
  readonly #trace: string[] = [];

  constructor(seed: number, world: World, network: Network, settings: NodeOptions) {
    const prng = new Prng(seed).fork('operator');
    network.latencyMs = prng.pick([0.2, 2, 15]);
    const around: Surroundings = {
      world,
      lastStepMs: 0,
      history: new History((text) => world.fail(text)),
      settings: { ...drawSettings(prng), ...settings },
      trace: (text) => void this.#trace.push(`${(world.now / 1000).toFixed(3).padStart(8)} ${text}`),
    };
    this.#seed = seed;
    this.operator = new Operator(around, network, prng);
  }

  /** `checkEnd` runs after a story. */
  async play(script: Script | StoryOptions, checkEnd?: Script): Promise<NodesResult> {
    const { operator } = this;
    const { world, history } = operator.around;
    const options = typeof script === 'function' ? {} : script;
    const [partitions, archive, cold] = (['partitions', 'archive', 'cold'] as const).map(
      (part) =>
        options[part] === true ||
        (this.#seed >= LATE_FROM_SEED && new Prng(this.#seed).fork(part).chance(LATE_SHARES[part])),
    );
    world.asksFarMembers =
      this.#seed >= LATE_FROM_SEED && new Prng(this.#seed).fork('standings').chance(FAR_STANDINGS_SHARE);
    const story = new Story(new Prng(this.#seed).fork('story'), { ...options, partitions, archive, cold });
    this.story = story;
    if (typeof script !== 'function' && script.shards !== undefined) operator.around.settings.shards = script.shards;
    await world.run(() =>
      typeof script === 'function' ? script(operator) : story.play(operator).then(() => checkEnd?.(operator)),
    );
    return {
      ...{ seed: this.#seed, violation: world.violation, virtualMs: world.now, events: world.events },
      counts: {
        ...operator.counts,
        writes: history.writes,
        reads: history.reads,
        'confirmed reads': world.confirmedReads,
      },
      ...{ trace: this.#trace, summary: story.summary, parts: story.parts, pairs: story.coverage.pairs },
    };
  }
}
