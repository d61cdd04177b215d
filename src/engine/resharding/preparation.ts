/** What a node does while it still serves, from the moment at which all wishes agree until the pause (rolling.ts). */
import { setTimeout as delay } from 'node:timers/promises';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import { SourceNode } from './source-node.ts';

/** A node that is ready checks at this interval that it keeps up, for as long as it waits for the others. */
const REPEAT_MS = 500;
export const CATCHING_UP = 'is catching up';

export class Preparation {
  /** What the node still does before it can pause, if anything. */
  pending: string | undefined = CATCHING_UP;
  readonly #node: SourceNode;
  readonly #onChange: () => void;
  readonly #stopped = new AbortController();

  constructor(coordinator: NodeCoordinator, onChange: () => void) {
    this.#node = new SourceNode(coordinator);
    this.#onChange = onChange;
    void this.#run();
  }

  stop(): void {
    this.#stopped.abort();
  }

  async #run(): Promise<void> {
    for (; !this.#stopped.signal.aborted; await delay(REPEAT_MS, undefined, { ref: false })) {
      // A shard that has stopped is reported as an obstacle.
      const isCaughtUp = await this.#node.passBarrier().catch(() => false);
      this.pending = isCaughtUp ? undefined : CATCHING_UP;
      this.#onChange();
    }
  }
}
