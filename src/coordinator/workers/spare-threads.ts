/** Starts the threads of a node's next coordinator ahead of time, so that the pause of resharding includes no cold start. */
import type { NodeConfig } from '../../config/index.ts';
import { planMemory } from '../../config/memory-budget.ts';
import type { MachineDescription } from '../../machine/hosting/load.ts';
import { addressSpaceLimit } from '../../platform/address-space.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import type { PreloadedStore } from '../../replica/worker/protocol.ts';
import { PoolThread, type ThreadOptions } from './task-thread.ts';
import { hostThread, sharesThread } from './thread-sharing.ts';
import { workersAsked } from './topology.ts';

const kindOf = (entry: URL, { tasks = 1, heapBytes }: ThreadOptions): string => `${entry} ${tasks} ${heapBytes}`;

export class SpareThreads {
  /** Resolves when the threads have loaded their code or have failed to. It never rejects. */
  readonly loaded: Promise<unknown>;
  /** The stores that are loaded for the new workers, by shard. Each is removed when a worker gets it. */
  readonly stores: Map<number, PreloadedStore>;
  readonly #spares: { kind: string; thread: PoolThread }[] = [];

  /** `config` has the settings of the next coordinator. */
  constructor(config: NodeConfig, machine: MachineDescription, stores = new Map<number, PreloadedStore>()) {
    this.stores = stores;
    // Under `ulimit -v`, V8 aborts the process if a second set of threads does not fit.
    this.loaded = Promise.allSettled(Number.isFinite(addressSpaceLimit()) ? [] : this.#startAll(config, machine));
  }

  #startAll(config: NodeConfig, machine: MachineDescription): Promise<void>[] {
    const [group, transport] = [moduleUrl('workers/group-worker'), moduleUrl('workers/transport-worker')];
    const workers = workersAsked(config);
    const { heapBytes } = planMemory(config, { replicas: 1, workers, logs: workers });
    const start = async (entries: URL[], options: ThreadOptions): Promise<void> => {
      const thread = new PoolThread(entries[0], options);
      try {
        await thread.preload(entries, { machine: config.machine, native: config.native });
        this.#spares.push({ kind: kindOf(entries[0], options), thread });
      } catch {
        // reason: the coordinator starts another thread, and reports the cause if that one fails too.
        await thread.discard();
      }
    };
    if (!sharesThread(config, { isNode: true, workers }, machine))
      return [start([transport], {}), ...Array.from({ length: workers }, () => start([group], { heapBytes }))];
    return hostThread.onOpen === undefined ? [start([group, transport], { tasks: 2, heapBytes })] : [];
  }

  /** Returns a thread that was started with these arguments, if one is left. */
  take(entry: URL, options: ThreadOptions): PoolThread | undefined {
    const at = this.#spares.findIndex(({ kind }) => kind === kindOf(entry, options));
    return at < 0 ? undefined : this.#spares.splice(at, 1)[0].thread;
  }

  /** Ends the threads that were not taken. Terminating one while it loads would crash the process. */
  async close(): Promise<void> {
    await this.loaded;
    await Promise.all(this.#spares.splice(0).map(({ thread }) => thread.discard()));
  }
}
