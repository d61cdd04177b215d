/**
 * Ends the sessions of closed lanes (the shared-memory channels between a caller and a shard). A closed lane stays
 * connected to its worker until the end of its session is applied or a timeout expires. Otherwise a client that opens
 * and closes many lanes would fill the session table before the sessions expire.
 *
 *   closeLane ─▶ CLOSE_SESSION ─▶ applied: the session has ended ─▶ the lane is withdrawn from the workers
 */
import type { LaneClient, OnCompleted } from './lane-client.ts';

/** If a session has not ended within this time, its lane is removed anyway and the session is left to expire. */
const END_TIMEOUT_MS = 2000;
const POLL_LIMIT = 4096;

interface Ending {
  lane: LaneClient;
  isSent: boolean;
  deadline: number;
}

export class ClosingLanes {
  readonly #remove: (lane: LaneClient) => void;
  #endings: Ending[] = [];

  constructor(remove: (lane: LaneClient) => void) {
    this.#remove = remove;
  }

  get count(): number {
    return this.#endings.length;
  }

  /** Starts to end the lane's session. Replies to commands that are still in flight are discarded. */
  add(lane: LaneClient): void {
    // A lane that is still opening may already have a session in the log. That session is ended once its id has
    // arrived.
    const mayHaveSession = lane.isOpen || lane.routedTo >= 0;
    if (lane.isReads || !mayHaveSession || lane.endStatus !== 0) {
      this.#remove(lane);
      return;
    }
    const ending = { lane, isSent: false, deadline: performance.now() + END_TIMEOUT_MS };
    this.#endings.push(ending);
    this.#pollOne(ending);
  }

  /**
   * Polls the closing lanes and removes those that are finished. Returns the number of replies and removals handled.
   */
  poll(): number {
    if (this.#endings.length === 0) return 0;
    const now = performance.now();
    let work = 0;
    for (const ending of this.#endings) work += this.#pollOne(ending);
    this.#endings = this.#endings.filter(({ lane, deadline }) => {
      if (lane.endStatus === 0 && now < deadline) return true;
      this.#remove(lane);
      work += 1;
      return false;
    });
    return work;
  }

  /**
   * Sends the request that ends a lane's session, and polls for the reply. An exception is swallowed, because no caller
   * is left to receive it: that session expires later, and the other lanes continue.
   */
  #pollOne(ending: Ending): number {
    try {
      const { lane } = ending;
      if (!ending.isSent && lane.isOpen) ending.isSent = lane.end();
      return lane.poll(ignore, POLL_LIMIT);
    } catch {
      ending.deadline = 0;
      return 0;
    }
  }
}

const ignore: OnCompleted = () => {};
