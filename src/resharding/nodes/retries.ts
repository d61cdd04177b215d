/** Decides when a node pauses again after a failed attempt, so that a lasting cause does not stop the calls in a loop. */
import { listOf } from '../../coordinator/availability.ts';
import type { ReshardReport } from '../../coordinator/membership/description.ts';
import { STALL_MS } from '../pause.ts';
import { type Answer, asksAlike, idsOf, laggards } from './agreement.ts';
import { declines } from './wishes.ts';

/** The wait after each attempt that a member has left. After the last, the node tries no more until it is restarted. */
const RETRY_MS = [2000, 20_000];
/** The wait after a build that was refused before the pause. It doubles each time, because a build is expensive. */
const REBUILD_MS = { first: 10_000, max: 600_000 };

export type Failure =
  /** A member has left the attempt. `detail` is the status at that moment. */
  | { kind: 'left'; detail: string }
  /** The pause has reached its deadline. `stalledBy` lists the other members that have held it up. */
  | { kind: 'overdue'; detail: string; stalledBy: readonly number[]; isOwn: boolean }
  | { kind: 'refused'; message: string; isOwn: boolean };

/**
 * Decides who has held up a pause until its deadline, from the last poll. The node's status cannot tell, because the
 * members' deadlines fall together: it may show a wait for a member that has just given up, or for the link to it.
 * A member that is silent or serves again is therefore not blamed.
 */
export function overdue(own: ReshardReport, answers: readonly Answer[], detail: string, isWaiting: boolean): Failure {
  const present = answers.filter(({ about }) => about && (asksAlike(about, own) || !declines(about, own.shards)));
  const isAsking = own.step === 'asking';
  const stalledBy = isAsking ? idsOf(present.filter(({ about }) => !asksAlike(about, own))) : laggards(own, present);
  if (stalledBy.length === 0) return { kind: 'overdue', detail, stalledBy, isOwn: !isWaiting };
  const step = isAsking ? 'pause' : own.step === 'captured' ? 'capture the old shards' : 'write the new shards';
  return { kind: 'overdue', detail: `waiting for ${listOf('node', stalledBy)} to ${step}`, stalledBy, isOwn: false };
}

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
    const isOwn = failure.kind !== 'left' && failure.isOwn;
    const retryMs = isOwn ? undefined : RETRY_MS[this.#failures++];
    if (retryMs === undefined) {
      this.#halt = `its restart, because resharding has failed: ${cause}`;
      return `${cause} To try again, restart this node.`;
    }
    this.#retryAtMs = performance.now() + retryMs;
    if (failure.kind !== 'overdue' || failure.stalledBy.length === 0)
      return `${cause} It continues when all members are ready.`;
    this.#stalledBy = failure.stalledBy;
    return `${cause} To try again, restart ${listOf('node', failure.stalledBy)}.`;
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
