/**
 * Group commit for a node's leaders. A round is what the groups of one WAL propose in one iteration. A small round costs
 * every member the same wake-ups and system calls however few commands it has, so the next one waits for it.
 *
 * That pays only while the leader's own iteration takes a large part of a round. If the time goes to the network or to
 * a slow disk instead, rounds overlap. This affects only timing.
 * @hot
 */
import type { ReplicaView } from '../../paxos/replica-view.ts';

/** A round that appends more to the WAL has already amortized its fixed cost. */
export const PACED_BYTES_MAX = 1 << 15;
/** No round is waited for once it is this old. */
export const PACED_MS_MAX = 10;
/** Pacing lasts for this many rounds after one in which the leader's iteration took at least half of the time. */
export const PACED_ROUNDS = 8;

/** Indices into `#numbers`. OWN_MS is -1 until the iteration that began the round has ended. */
const END_SLOT = 0;
const BEGAN_MS = 1;
const OWN_MS = 2;

export interface PacedReplica {
  readonly isLeader: boolean;
  readonly state: Pick<ReplicaView, 'commitWatermark'> & { readonly window: { readonly nextSlot: number } };
}

export class RoundPacer {
  readonly #clockMs: Float64Array;
  readonly #numbers = new Float64Array(3);
  /** The last replica that proposed in the round in flight. Frames keep their order, so its votes end the round. */
  #replica: PacedReplica | undefined = undefined;
  #roundsLeft = 0;

  /** `clockMs` holds the monotonic time at which the current iteration began, or a later one. */
  constructor(clockMs: Float64Array) {
    this.#clockMs = clockMs;
  }

  /** Reports a round of `bytes`, in which `last` was the last replica to propose. */
  begin(last: PacedReplica, bytes: number): void {
    if (this.#replica !== undefined || bytes > PACED_BYTES_MAX) return;
    this.#replica = last;
    this.#numbers[END_SLOT] = last.state.window.nextSlot;
    this.#numbers[BEGAN_MS] = this.#clockMs[0];
    this.#numbers[OWN_MS] = -1;
  }

  /** Returns true if new commands must wait. Call it once in every iteration. */
  holds(): boolean {
    const replica = this.#replica;
    if (replica === undefined) return false;
    const numbers = this.#numbers;
    const ageMs = this.#clockMs[0] - numbers[BEGAN_MS];
    if (numbers[OWN_MS] < 0) numbers[OWN_MS] = ageMs;
    const isOpen = replica.isLeader && replica.state.commitWatermark < numbers[END_SLOT];
    if (isOpen && ageMs < PACED_MS_MAX) return this.#roundsLeft > 0;
    this.#replica = undefined;
    if (!isOpen && ageMs < 2 * numbers[OWN_MS]) this.#roundsLeft = PACED_ROUNDS;
    else if (this.#roundsLeft > 0) this.#roundsLeft -= 1;
    return false;
  }
}
