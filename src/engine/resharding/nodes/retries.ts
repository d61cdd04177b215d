/** Decides when a node pauses again after a failed attempt, so that a lasting cause does not stop the calls in a loop. */
import { listOf } from '../../../coordinator/availability.ts';
import { STALL_MS } from '../../pause.ts';
import type { Answer } from './agreement.ts';

/** The wait after each attempt that a member has left. After the last, the node tries no more until it is restarted. */
const RETRY_MS = [2000, 20_000];
/** The wait after a build that was refused before the pause. It doubles each time, because a build is expensive. */
const REBUILD_MS = { first: 10_000, max: 600_000 };

export type Failure =
  /** A member has left the attempt, or the pause has reached its deadline. `detail` is the status at that moment. */
  | { kind: 'left' | 'overdue'; awaited: readonly number[]; detail: string }
  | { kind: 'refused'; message: string; isOwn: boolean };

export class Retries {
  readonly #id: number;
  readonly #maxPauseMs: number | undefined;
  /** Why this node takes part in no further attempt. */
  #halt: string | undefined;
  #failures = 0;
  #retryAtMs = 0;
  #rebuild: { message: string; waitMs: number; atMs: number } | undefined;
  /** The id of each member's latest known start. */
  readonly #runs = new Map<number, number | undefined>();
  #stalledBy: readonly number[] = [];

  constructor(id: number, maxPauseMs: number | undefined) {
    this.#id = id;
    this.#maxPauseMs = maxPauseMs;
  }

  /** The members that held the last pause until its deadline. The next one waits until one of them has restarted. */
  get stalledBy(): readonly number[] {
    return this.#stalledBy;
  }

  /** Says what must happen before the next attempt, if anything. */
  get obstacle(): string | undefined {
    if (this.#halt !== undefined) return this.#halt;
    if (this.#stalledBy.length > 0) return `the restart of ${listOf('node', this.#stalledBy)}, which held up the pause`;
    if (this.#rebuild !== undefined && performance.now() < this.#rebuild.atMs)
      return `a problem to be solved: ${this.#rebuild.message}`;
    return performance.now() < this.#retryAtMs ? 'the delay after a failed attempt to end' : undefined;
  }

  /** `answers` has an entry for every other member. */
  observe(answers: readonly Answer[]): void {
    for (const { id, about } of answers) {
      if (about === undefined) continue;
      const run = about.wish?.run ?? about.reshard?.run;
      if (run !== this.#runs.get(id) && this.#stalledBy.includes(id)) this.#stalledBy = [];
      this.#runs.set(id, run);
    }
    this.#stalledBy = this.#stalledBy.filter((id) => answers.some((answer) => answer.id === id));
  }

  /** Notes a build that has failed while the node served, and returns the milliseconds until the next one. */
  noteBuild(message: string): number {
    const waitMs = this.#rebuild === undefined ? REBUILD_MS.first : Math.min(2 * this.#rebuild.waitMs, REBUILD_MS.max);
    this.#rebuild = { message, waitMs, atMs: performance.now() + waitMs };
    return waitMs;
  }

  /** Returns the sentences that explain the failure and say what comes next. */
  note(failure: Failure): string {
    const cause = this.#causeOf(failure);
    const isOwn =
      failure.kind === 'refused' ? failure.isOwn : failure.kind === 'overdue' && failure.awaited.length === 0;
    const retryMs = isOwn ? undefined : RETRY_MS[this.#failures++];
    if (retryMs === undefined) {
      this.#halt = `its restart, because resharding has failed: ${cause}`;
      return `${cause} To try again, restart this node.`;
    }
    this.#retryAtMs = performance.now() + retryMs;
    if (failure.kind !== 'overdue') return `${cause} It continues when all members are ready.`;
    this.#stalledBy = failure.awaited;
    return `${cause} To try again, restart ${listOf('node', failure.awaited)}.`;
  }

  #causeOf(failure: Failure): string {
    if (failure.kind === 'refused') return failure.message;
    const moment = `while node ${this.#id} was ${failure.detail}`;
    if (failure.kind === 'left') return `A member has left the attempt ${moment}.`;
    if (this.#maxPauseMs !== undefined)
      return `The pause reached maxPauseMs (${this.#maxPauseMs}) ${moment}. If that needs longer, raise maxPauseMs on every node.`;
    return `The pause made no progress for ${STALL_MS / 1000} s ${moment}. If a step such as exportByKey needs that long, set maxPauseMs on every node.`;
  }
}
