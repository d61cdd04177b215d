/** What a node does while it still serves, from the moment at which all wishes agree until the pause (rolling.ts). */
import { setTimeout as delay } from 'node:timers/promises';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import { SpareThreads } from '../../coordinator/workers/spare-threads.ts';
import type { DurableConfig } from './node-layout.ts';
import { SourceNode } from './source-node.ts';

/** A node that is ready checks at this interval that it keeps up, for as long as it waits for the others. */
const REPEAT_MS = 500;
export const CATCHING_UP = 'is catching up';

export class Preparation {
  /** What the node still does before it can pause, if anything. */
  pending: string | undefined = CATCHING_UP;
  readonly spares: SpareThreads;
  readonly #node: SourceNode;
  readonly #onChange: () => void;
  readonly #stopped = new AbortController();

  constructor(coordinator: NodeCoordinator, config: DurableConfig, onChange: () => void) {
    this.spares = new SpareThreads(config);
    this.#node = new SourceNode(coordinator);
    this.#onChange = onChange;
    void this.#run();
  }

  stop(): void {
    this.#stopped.abort();
  }

  /** Frees what the next coordinator has not taken. */
  discard(): Promise<void> {
    this.stop();
    return this.spares.close();
  }

  async #run(): Promise<void> {
    await this.spares.loaded;
    for (; !this.#stopped.signal.aborted; await delay(REPEAT_MS, undefined, { ref: false })) {
      // A shard that has stopped is reported as an obstacle.
      const isCaughtUp = await this.#node.passBarrier().catch(() => false);
      this.pending = isCaughtUp ? undefined : CATCHING_UP;
      this.#onChange();
    }
  }
}
