/**
 * Decides when a connection that has completed its handshake may carry frames. Until then its data waits in the
 * sockets. The handshake exchanges generation stamps, which identify how recent a node's data directory is.
 *
 *   this node starts ─▶ wait until every member has answered, or for ASK_MS_MAX ──────┐
 *   a peer presents the stamp of a new start ─▶ store that stamp on this node's disk ─┴▶ establish
 *
 * The first wait lets a node whose disk was rolled back find that out before it promises or votes. The second ensures
 * that a node that relies on a peer's responses still knows that peer's stamp after a restart.
 */
import { ASK_MS_MAX, HANDSHAKE_MS_MAX } from '../../base/limits.ts';
import type { Established } from './peer-link.ts';

type Establish = (memberIndex: number, established: Established) => void;

export class Admission {
  readonly #establish: Establish;
  readonly #waiting = new Map<number, Established>();
  /**
   * The link to a peer carries no frames until this node has written the peer's generation stamp, which reveals later
   * rollbacks, to disk. For each such pending write, this maps the member index to the random number in the stamp.
   */
  readonly #unpersistedNonces = new Map<number, number>();
  /**
   * The indices of the members that have not completed a handshake since this node started. No link is established
   * until they have, or the wait times out.
   */
  readonly #unheard: Set<number>;
  #askedMs = -1;
  /**
   * True while no link may be established: from the detection of this node's rollback until its workers have restarted,
   * and permanently after the links are closed.
   */
  #isHeld = false;
  #isPaused = false;

  /**
   * `asked` lists the members to wait for at startup. No link is established until each of them has completed a
   * handshake or the wait has timed out.
   */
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

  /**
   * Records that a member has completed a handshake. `mark` is the nonce of the member's generation stamp if this node
   * has not seen that nonce before. The link then waits until the stamp is stored durably.
   */
  heard(memberIndex: number, mark: number | undefined): void {
    this.#unheard.delete(memberIndex);
    if (mark !== undefined) this.#unpersistedNonces.set(memberIndex, mark);
    this.#admit();
  }

  /**
   * Records that this node has durably stored the member's generation stamp with the nonce `mark`, so the link no
   * longer waits for it.
   */
  kept(memberIndex: number, mark: number): void {
    if (this.#unpersistedNonces.get(memberIndex) === mark) this.#unpersistedNonces.delete(memberIndex);
    this.#admit();
  }

  agreed(memberIndex: number, established: Established): void {
    this.drop(memberIndex);
    this.#waiting.set(memberIndex, established);
    this.#admit();
  }

  /**
   * Stops waiting for members that have not answered since startup, once that wait has timed out. It also discards
   * waiting connections that have closed. `isTalking` is true while a handshake is in progress; the timeout is then
   * longer, because a handshake with a distant member takes several slow round trips.
   */
  onTick(nowMs: number, isTalking: boolean): void {
    if (this.#askedMs < 0) this.#askedMs = nowMs;
    if (nowMs - this.#askedMs >= (isTalking ? HANDSHAKE_MS_MAX : ASK_MS_MAX)) this.#unheard.clear();
    for (const [memberIndex, { lines }] of this.#waiting)
      if (lines.some(({ stream }) => stream.destroyed)) this.drop(memberIndex);
    this.#admit();
  }

  /** Closes the connections that are waiting to become links, and establishes no link until `release` is called. */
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
      if (this.#unpersistedNonces.has(memberIndex)) continue;
      this.#waiting.delete(memberIndex);
      this.#establish(memberIndex, established);
    }
  }
}
