/** The process of one node of the archive's benchmark, with its callers. */
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import type { Histogram } from '../../../src/base/histogram.ts';
import { Prng } from '../../../src/base/prng.ts';
import { bytes as asBytes, kv, type NodeOptions } from '../../../src/index.ts';
import { peakResidentBytes } from '../../harness/peak-memory.ts';
import { inTurn, runCallers } from '../../loads/callers.ts';
import { type NodePlace, openEmbeddedNode } from '../../loads/embedded-node.ts';
import { serveTasks } from '../../loads/instance-process.ts';
import { DEPOSIT } from '../../loads/wallet.ts';

export interface InstancePlan extends NodePlace {
  options: NodeOptions;
  /** The variables that lead to the benchmark's own store. */
  environment: Record<string, string>;
}

export interface Load {
  callers: number;
  keys: number;
  /** The size of a value. It is random, so it does not compress. */
  bytes: number;
  /** Each caller begins at most one write in this time. */
  periodMs?: number;
  /** If it is set, each write stores the time at which it began, in place of random bytes. */
  isTimed?: boolean;
}

export type Tasks = typeof tasks;

const FILL_KEYS = 1000;
/** Larger than the window of the archive's compression. */
const NOISE_BYTES = 1 << 22;

process.on('disconnect', () => process.exit());
const plan: InstancePlan = JSON.parse(process.argv[2]);
Object.assign(process.env, plan.environment);
const { node } = await openEmbeddedNode(new URL('../../../', import.meta.url).href, plan, plan.options);
const [store, prng, noise] = [kv(node, { codec: asBytes }), new Prng(plan.index + 1), randomBytes(NOISE_BYTES)];
let noiseAt = 0;

function nextValue(bytes: number): Uint8Array {
  noiseAt = noiseAt + 2 * bytes > NOISE_BYTES ? 0 : noiseAt + bytes;
  return noise.subarray(noiseAt, noiseAt + bytes);
}

async function write({ keys, bytes, periodMs, isTimed }: Load, latency?: Histogram): Promise<void> {
  const [key, start] = [`key-${prng.range(0, keys)}`, performance.now()];
  if (plan.options.machine !== undefined) await node.propose(key, DEPOSIT as never);
  else await store.put(key, isTimed ? Buffer.from(String(Date.now())) : nextValue(bytes));
  latency?.record(1000 * (performance.now() - start));
  if (periodMs !== undefined) await pause(Math.max(0, start + periodMs - performance.now()));
}

const tasks = {
  async fill(keys: number, bytes: number): Promise<void> {
    for (let first = 0; first < keys; first += FILL_KEYS) {
      const length = Math.min(FILL_KEYS, keys - first);
      await Promise.all(Array.from({ length }, (_, n) => store.put(`key-${first + n}`, nextValue(bytes))));
    }
  },
  /** Returns the writes per second. */
  async run(load: Load, ms: number): Promise<number> {
    return (await runCallers((latency) => write(load, latency), inTurn(load.callers), ms)).perSecond;
  },
  /** Writes until the process ends. */
  start: (load: Load): void => void inTurn(load.callers)(() => write(load), new AbortController().signal),
  archive: () => node.status().archive,
  peakMb: (): number => peakResidentBytes() / 1e6,
  close: (): Promise<void> => node.close(),
};

serveTasks(tasks);
