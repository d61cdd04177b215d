/**
 * Says once in the log that a worker is saturated although the host has a core for another one. It samples whether each
 * worker is asleep, so the workers measure nothing themselves.
 */

import { cpus, loadavg } from 'node:os';
import { reshardAdvice } from '../../base/reshard-advice.ts';
import { usableCores } from '../../platform/cores.ts';
import { DOORBELL_ASLEEP, WORKER_DOORBELL_WORD, WORKER_READY_WORD } from '../../rings/layout.ts';
import type { Topology } from './topology.ts';

const SAMPLE_MS = 1000;
const SAMPLES = 30;
/** The share of the samples in which a saturated worker is awake. */
const SATURATED = 0.9;

/** Returns the cores that the process has kept busy since the previous call, and how many more it could have. */
export type CoreMeter = () => { used: number; free: number };

function makeCoreMeter(): CoreMeter {
  let [atMs, usage] = [performance.now(), process.cpuUsage()];
  return () => {
    const { user, system } = process.cpuUsage(usage);
    const used = (user + system) / 1000 / (performance.now() - atMs);
    [atMs, usage] = [performance.now(), process.cpuUsage()];
    return { used, free: used < SATURATED ? 0 : Math.min(usableCores() - used, cpus().length - loadavg()[0]) };
  };
}

export class SaturationMonitor {
  readonly #shards: number;
  readonly #topology: Topology;
  readonly #workers: readonly Int32Array[];
  readonly #meter: CoreMeter;
  readonly #awake: number[];
  #samples = 0;
  #timer: NodeJS.Timeout | undefined;

  /** `blocks` are the shared blocks of all workers of the process. */
  constructor(shards: number, topology: Topology, blocks: readonly SharedArrayBuffer[], meter = makeCoreMeter()) {
    this.#shards = shards;
    this.#topology = topology;
    this.#workers = blocks.map((block) => new Int32Array(block));
    this.#meter = meter;
    this.#awake = blocks.map(() => 0);
  }

  begin(warn: (text: string) => void): void {
    this.#timer = setInterval(() => {
      const advice = this.sample();
      if (advice === undefined) return;
      this.end();
      warn(advice);
    }, SAMPLE_MS).unref();
  }

  end(): void {
    clearInterval(this.#timer);
  }

  /** Returns the advice, if this sample completes a period that calls for it. */
  sample(): string | undefined {
    for (const [index, words] of this.#workers.entries()) {
      const isReady = Atomics.load(words, WORKER_READY_WORD) === 1;
      if (isReady && Atomics.load(words, WORKER_DOORBELL_WORD) !== DOORBELL_ASLEEP) this.#awake[index] += 1;
    }
    if (++this.#samples % SAMPLES !== 0) return undefined;
    const isAwake = Math.max(...this.#awake) >= SATURATED * SAMPLES;
    this.#awake.fill(0);
    const { used, free } = this.#meter();
    const { workers, logs, hosted } = this.#topology;
    // A worker that waits for its own write is awake too, but uses no core.
    if (!isAwake || used < SATURATED || free < hosted.length) return undefined;
    const setting = workers < this.#shards ? `workers above ${workers}` : `shards and workers above ${workers}`;
    return (
      `A worker has been saturated for ${(SAMPLES * SAMPLE_MS) / 1000} s, while ${Math.floor(free)} of the cores were free. ` +
      `If the load has many routing keys, raise ${setting}. \`synod tune\` measures the gain.` +
      (workers < logs ? '' : ` To add workers, ${reshardAdvice('the new settings')}.`)
    );
  }
}
