/**
 * The lanes of one thread that have calls in flight. An iteration polls those that a worker has updated, and the others
 * only once per millisecond, for their deadlines and refusals.
 */
import { replyOrder } from '../../api/reply-order.ts';

export const FULL_POLL_MS = 1;

export interface PolledLane {
  /** False if only the passing of time or a change of the shard's status could give `poll` something to do. */
  readonly hasNews: boolean;
  readonly pending: number;
  poll(): number;
  /** Returns true if the lane needs no poll until it is added again. */
  becomeIdle(): boolean;
}

export class PolledLanes {
  /** Receivers add and delete lanes during a poll, so a deleted one leaves a gap. The array never shrinks. */
  readonly #lanes: (PolledLane | undefined)[] = [];
  #count = 0;
  #fullPollAtMs = Number.NEGATIVE_INFINITY;

  /** The lane must not be listed already. */
  add(lane: PolledLane): void {
    this.#lanes[this.#count++] = lane;
  }

  delete(lane: PolledLane): void {
    const at = this.#lanes.indexOf(lane);
    if (at >= 0) this.#lanes[at] = undefined;
  }

  clear(): void {
    this.#lanes.fill(undefined);
  }

  get isEmpty(): boolean {
    return this.#count === 0;
  }

  /** The number of calls that wait for a reply. */
  get pending(): number {
    let count = 0;
    for (let i = 0; i < this.#count; i++) count += this.#lanes[i]?.pending ?? 0;
    return count;
  }

  /** Makes the next poll include the lanes that no worker has updated. */
  requestFullPoll(): void {
    this.#fullPollAtMs = Number.NEGATIVE_INFINITY;
  }

  /** Returns the number of calls handled. */
  poll(): number {
    const lanes = this.#lanes;
    const hasSeveral = this.#count > 1;
    const isFull = !hasSeveral || this.#isFullPollDue();
    let work = 0;
    let kept = 0;
    for (let i = 0; i < this.#count; i++) {
      const lane = lanes[i];
      if (lane === undefined) continue;
      const isPolled = isFull || lane.hasNews;
      if (isPolled && hasSeveral) replyOrder.beginLane();
      if (isPolled) work += lane.poll();
      if (lanes[i] !== lane) continue;
      lanes[i] = undefined;
      if (!isPolled || !lane.becomeIdle()) lanes[kept++] = lane;
    }
    this.#count = kept;
    if (hasSeveral) replyOrder.end();
    return work;
  }

  #isFullPollDue(): boolean {
    const now = performance.now();
    if (now - this.#fullPollAtMs < FULL_POLL_MS) return false;
    this.#fullPollAtMs = now;
    return true;
  }
}
