/**
 * Joins the parcels that a worker's couriers hand over in one iteration. N shards have N² channels, so most parcels hold
 * one message, which costs less to apply than to post to another thread. No parcel waits for a later iteration.
 */
import type { Parcel, WorkerMessage } from './protocol.ts';

export class ParcelBatch {
  readonly #post: (message: WorkerMessage) => void;
  #parcels: Parcel[] = [];

  constructor(post: (message: WorkerMessage) => void) {
    this.#post = post;
  }

  /** Keeps parcels until `flush`, and posts any other message at once. */
  readonly post = (message: WorkerMessage): void => {
    if (message.kind !== 'parcels') this.#post(message);
    else for (const parcel of message.parcels) this.#parcels.push(parcel);
  };

  flush(): void {
    const parcels = this.#parcels;
    if (parcels.length === 0) return;
    this.#parcels = [];
    this.#post({ kind: 'parcels', parcels });
  }
}
