/**
 * Ends the sessions of closed lanes. A closed lane stays connected to its worker until the end of its session is
 * applied or a timeout expires. Otherwise a client that opens and closes many lanes would fill the session table before
 * the sessions expire.
 *
 *   closeLane ─▶ CLOSE_SESSION ─▶ applied: the session has ended ─▶ the lane is withdrawn from the workers
 */
import type { LaneClient, OnCompleted } from './lane-client.ts';

/**
 * If the session of a closed lane has not ended within this time, the lane is removed anyway and the session is left to
 * expire.
 */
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

  /**
   * Starts to end the session of `lane`, a channel to a shard that its caller has closed. Replies to commands that are
   * still in flight are discarded.
   */
  add(lane: LaneClient): void {
    // Even if the lane is still waiting for its session to open, the log may already contain that session. The session
    // is then ended as soon as its id arrives.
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
   * Polls the closed lanes for replies, and removes each lane whose session has ended or whose deadline has passed.
   * Returns the number of replies plus the number of lanes removed.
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
   * Sends the request that ends a lane's session, and polls for the reply. Exceptions are ignored, because the lane's
   * caller is gone and the other lanes must still be polled; the session then expires by itself.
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
