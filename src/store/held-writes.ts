/**
 * The queues in which a handle's writes wait for starting watches. There is one per shard, so that a shard without a
 * leader delays no other. If the shard count changes meanwhile, a new shard may have keys of every old one, so all later
 * writes wait in one queue behind the old ones, until it has drained.
 */
import { type Routing, shardOf } from '../api/routing.ts';
import { KvWriteQueue } from './write-queue.ts';

export class HeldWrites {
  readonly #byShard = new Map<number, KvWriteQueue>();
  /** The shard count by which `#byShard` is numbered. */
  #shards = 0;
  #merged: { queue: KvWriteQueue; open: () => void } | undefined;

  get isEmpty(): boolean {
    return this.#byShard.size === 0 && this.#merged === undefined;
  }

  /** Returns the queue in which a write with this routing key must wait, if any. */
  find(route: string, routing: Routing): KvWriteQueue | undefined {
    return this.#mergedFor(routing) ?? this.#byShard.get(shardOf(route, routing));
  }

  /** Returns the queue for the writes to a shard. The caller must add a gate to it. */
  open(shard: number, routing: Routing): KvWriteQueue {
    const known = this.#mergedFor(routing) ?? this.#byShard.get(shard);
    if (known !== undefined) return known;
    const queue = new KvWriteQueue(() => {
      this.#byShard.delete(shard);
      if (this.#byShard.size === 0) this.#merged?.open();
    });
    this.#byShard.set(shard, queue);
    this.#shards = routing.shards;
    return queue;
  }

  #mergedFor({ shards }: Routing): KvWriteQueue | undefined {
    if (this.#merged === undefined && this.#byShard.size > 0 && shards !== this.#shards) {
      const queue = new KvWriteQueue(() => {
        this.#merged = undefined;
      });
      this.#merged = { queue, open: queue.addGate() };
    }
    return this.#merged?.queue;
  }
}
