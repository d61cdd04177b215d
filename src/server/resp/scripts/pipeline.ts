/** Collects the consecutive scripts of one connection by shard, so that those of a shard are committed together. */
import type { Request } from './batch.ts';
import type { ScriptQueue } from './queue.ts';

export class ScriptPipeline {
  /** The number of scripts that were submitted and are not answered. */
  running = 0;
  readonly #queue: ScriptQueue;
  readonly #collected = new Map<number | undefined, Request[]>();

  constructor(queue: ScriptQueue) {
    this.#queue = queue;
  }

  /** True while scripts wait for `submit`. Only another script may follow them. */
  get isCollecting(): boolean {
    return this.#collected.size > 0;
  }

  /** `shard` is undefined for a script that names no key. It may use any shard, so it is submitted at once and alone. */
  add(shard: number | undefined, request: Request): void {
    const answer = (reply: string): void => {
      this.running -= 1;
      request.answer(reply);
    };
    const requests = this.#collected.get(shard) ?? [];
    requests.push({ ...request, answer });
    this.#collected.set(shard, requests);
    if (shard === undefined) this.submit();
  }

  submit(): void {
    if (!this.isCollecting) return;
    for (const [shard, requests] of this.#collected) {
      this.running += requests.length;
      this.#queue.submit(shard, requests);
    }
    this.#collected.clear();
  }
}
