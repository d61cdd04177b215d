/**
 * Decides when a connection that has completed its handshake may carry frames. Until then its data waits in the
 * sockets.
 *
 *   this node starts ─▶ wait until every member has answered, or for ASK_MS_MAX ─┐
 *   a peer presents the stamp of a new start ─▶ store it durably here ───────────┴▶ establish
 *
 * A node whose disk was rolled back thus finds out before it promises or votes, and a peer that relied on its responses
 * still knows its stamp after a restart.
 */
import { ASK_MS_MAX, HANDSHAKE_MS_MAX } from '../../base/limits.ts';
import type { Established } from './peer-link.ts';

type Establish = (memberIndex: number, established: Established) => void;

export class Admission {
  readonly #establish: Establish;
  readonly #waiting = new Map<number, Established>();
  /** The marks that are not durable here yet, by member index. */
  readonly #unkept = new Map<number, number>();
  /** Members that have not answered since this node started. */
  readonly #unheard: Set<number>;
  #askedMs = -1;
  /** True from a detected rollback until the workers have restarted, and after close. */
  #isHeld = false;
  #isPaused = false;

  /** `asked` lists the members that must answer, or time out, before any link is established. */
  constructor(asked: readonly number[], establish: Establish) {
    this.#unheard = new Set(asked);
    this.#establish = establish;
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  isWaiting(memberIndex: number): boolean {
    return this.#waiting.has(memberIndex);
  }

  /** A member has answered. `mark` is set if its start is new to this node. */
  heard(memberIndex: number, mark: number | undefined): void {
    this.#unheard.delete(memberIndex);
    if (mark !== undefined) this.#unkept.set(memberIndex, mark);
    this.#admit();
  }

  /** The member's stamp with this mark is durable here. */
  kept(memberIndex: number, mark: number): void {
    if (this.#unkept.get(memberIndex) === mark) this.#unkept.delete(memberIndex);
    this.#admit();
  }

  agreed(memberIndex: number, established: Established): void {
    this.drop(memberIndex);
    this.#waiting.set(memberIndex, established);
    this.#admit();
  }

  /**
   * `isTalking` is true while a handshake is in progress. The wait is then longer, because distant members need several
   * round trips.
   */
  onTick(nowMs: number, isTalking: boolean): void {
    if (this.#askedMs < 0) this.#askedMs = nowMs;
    if (nowMs - this.#askedMs >= (isTalking ? HANDSHAKE_MS_MAX : ASK_MS_MAX)) this.#unheard.clear();
    for (const [memberIndex, { lines }] of this.#waiting)
      if (lines.some(({ stream }) => stream.destroyed)) this.drop(memberIndex);
    this.#admit();
  }

  /** Drops waiting connections, and establishes none until `release`. */
  hold(): void {
    this.#isHeld = true;
    for (const memberIndex of [...this.#waiting.keys()]) this.drop(memberIndex);
  }

  /** While paused, handshakes complete but no link is established. */
  pause(isPaused: boolean): void {
    this.#isPaused = isPaused;
    this.#admit();
  }

  release(): void {
    this.#isHeld = false;
  }

  /** Closes the connection of a member that is waiting for admission, if there is one. */
  drop(memberIndex: number): void {
    for (const { stream } of this.#waiting.get(memberIndex)?.lines ?? []) stream.destroy();
    this.#waiting.delete(memberIndex);
  }

  #admit(): void {
    if (this.#isHeld || this.#isPaused || this.#unheard.size > 0) return;
    for (const [memberIndex, established] of [...this.#waiting]) {
      if (this.#unkept.has(memberIndex)) continue;
      this.#waiting.delete(memberIndex);
      this.#establish(memberIndex, established);
    }
  }
}
