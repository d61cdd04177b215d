/**
 * Read indexes for members that do not lead: the follower asks, the leader answers with the slot below which everything must be applied
 * before the reads that wait may run (I23, S20). A batch of reads closes, then the question begins; what is not answered for a while is asked
 * again, as a new question. The way to a far leader takes longer than that, so the answer to each question counts, not to the newest alone.
 *
 *   follower                                   leader
 *   batch closes                                 │
 *   ├── READ_INDEX serial ──────────────────────▶│ index = read index now
 *   │   (further batches wait for the next)      ├── HEARTBEAT round ──▶ accept quorum      (not while it holds a lease and that is enough)
 *   │◀─ READ_INDEX_REPLY serial, index ──────────┤ confirmed
 *   │ applied ≥ index: the queries run
 *
 * @hot
 */
import { assert, CONTRACTS, ensures, requires } from '../base/assert.ts';
import { MEMBERS_MAX } from '../base/limits.ts';
import type { Prng } from '../base/prng.ts';
import type { MemberIndex, Slot, Tick } from '../base/types.ts';
import {
  M_COMMIT,
  M_FROM,
  READ_INDEX,
  READ_INDEX_ANSWER,
  READ_INDEX_MODE,
  READ_INDEX_NONCE,
  READ_INDEX_REPLY,
  READ_INDEX_SERIAL,
} from './message.ts';
import { LEADER, type ReplicaState } from './replica-state.ts';

/** What a question asks for: an index confirmed by a round, or by the leader's lease where it holds one. */
export const READ_BY_ROUND = 0;
export const READ_BY_LEASE = 1;
const MODES = 2;
/** Questions that a leader keeps of each member and mode: the oldest, which is answered next, and the newest. */
const DEPTH = 2;
const PLACES = MEMBERS_MAX * MODES * DEPTH;
const NONCE_MAX = 2 ** 31 - 1;
/** In the place of a leadership: what is kept waits for an answer to an own question. */
const PASSED_ON = -1;

/** A question that comes late is asked again at most so many times later than a near one. */
const PATIENCE_MAX = 8;

/** Serials begin at the clock times this: those of an earlier life lie below, and no life asks so often. */
const SERIALS_PER_MS = 1024;

export class ReadIndex {
  readonly #state: ReplicaState;
  /** Names the questions of this life. */
  readonly #nonce: number;
  // Asking, by mode: serials of the newest question, of the last one that reads wait for, and of the last one answered.
  readonly #asked = new Float64Array(MODES);
  readonly #wanted = new Float64Array(MODES);
  readonly #answered = new Float64Array(MODES);
  readonly #index = new Float64Array(MODES);
  readonly #askTick = new Float64Array(MODES);
  /** When the question was first asked that reads wait for, and how long the last such took: a far leader that is asked again sooner answers later. */
  readonly #sinceTick = new Float64Array(MODES);
  readonly #tookTicks = new Float64Array(MODES);
  readonly #askedMember = new Int32Array(MODES);
  // Answering, DEPTH places for each member and mode; round 0 = nothing to answer.
  readonly #round = new Float64Array(PLACES);
  readonly #roundIndex = new Float64Array(PLACES);
  readonly #theirSerial = new Float64Array(PLACES);
  readonly #theirNonce = new Float64Array(PLACES);
  #pending = 0;
  /** Leadership that was asked what is kept, or PASSED_ON. */
  #keptFor = PASSED_ON;

  constructor(state: ReplicaState, prng: Prng) {
    this.#state = state;
    this.#nonce = prng.range(1, NONCE_MAX);
  }

  // --- the follower's end -------------------------------------------------------------------------------------------

  /** For reads that wait already: returns the serial of the question whose answer is good for them. */
  ask(mode: number): number {
    assert(mode === READ_BY_ROUND || mode === READ_BY_LEASE, 'a read goes by a round or by a lease');
    if (this.#isAwaited(mode)) {
      this.#wanted[mode] = this.#asked[mode] + 1;
      return this.#wanted[mode];
    }
    this.#begin(mode);
    this.#sinceTick[mode] = this.#state.tick;
    this.#wanted[mode] = this.#asked[mode];
    return this.#asked[mode];
  }

  #isAwaited(mode: number): boolean {
    return this.#wanted[mode] > this.#answered[mode];
  }

  /** True while a question here has no answer. */
  get isAsking(): boolean {
    return this.#isAwaited(READ_BY_ROUND) || this.#isAwaited(READ_BY_LEASE);
  }

  /** Highest serial that was answered. */
  answered(mode: number): number {
    return this.#answered[mode];
  }

  /** The index of that answer. */
  indexOf(mode: number): Slot {
    return this.#index[mode] as Slot;
  }

  #begin(mode: number): void {
    const state = this.#state;
    const floor = Math.floor(state.clock[0] * SERIALS_PER_MS);
    const next = this.#asked[mode] + 1;
    this.#asked[mode] = this.#answered[mode] === 0 && floor > next ? floor : next;
    this.#askTick[mode] = state.tick;
    const leader = state.wayToLeader;
    if (this.#askedMember[mode] !== leader) this.#tookTicks[mode] = 0;
    this.#askedMember[mode] = leader;
    if (leader < 0 || leader === state.configuration.self) return;
    const at = state.send(READ_INDEX, 1 << leader, 0);
    const words = state.outbox.words;
    words[at + READ_INDEX_MODE] = mode;
    words[at + M_COMMIT] = state.commitWatermark;
    words[at + READ_INDEX_SERIAL] = this.#asked[mode];
    words[at + READ_INDEX_NONCE] = this.#nonce;
  }

  /**
   * requires R1: an answer names what was asked
   * ensures  R2: each question of this life is answered once, and its answer counts for no later one
   */
  onReply(message: Float64Array): void {
    const mode = message[READ_INDEX_MODE];
    if ((mode !== READ_BY_ROUND && mode !== READ_BY_LEASE) || message[READ_INDEX_NONCE] !== this.#nonce) return;
    const serial = message[READ_INDEX_SERIAL];
    if (CONTRACTS) requires(serial <= this.#asked[mode], 'R1: nobody asked that');
    if (serial <= this.#answered[mode]) return;
    if (this.#isAwaited(mode) && serial >= this.#wanted[mode])
      this.#tookTicks[mode] = this.#state.tick - this.#sinceTick[mode];
    this.#answered[mode] = serial;
    this.#index[mode] = message[READ_INDEX_ANSWER] as Slot;
    if (this.#pending !== 0 && this.#keptFor === PASSED_ON) this.#answerPassedOn(mode);
    if (this.#isAwaited(mode) && serial === this.#asked[mode]) {
      this.#begin(mode);
      this.#sinceTick[mode] = this.#state.tick;
    }
    if (CONTRACTS) ensures(this.#answered[mode] === serial, 'R2: no more is answered than was asked');
  }

  /** Asks anew what was not answered in time, or by a member that leads no more. */
  onTick(): void {
    const state = this.#state;
    const { retryTicks } = state.timing;
    for (let mode = 0; mode < MODES; mode++) {
      if (!this.#isAwaited(mode)) continue;
      const since = state.tick - (this.#askTick[mode] as Tick);
      const patience = Math.min(retryTicks + this.#tookTicks[mode], PATIENCE_MAX * retryTicks);
      const isLate = since >= patience || this.#askedMember[mode] !== state.wayToLeader;
      if (isLate && since > 0) this.#begin(mode);
    }
  }

  // --- the leader's end ---------------------------------------------------------------------------------------------

  /**
   * A member asks; `round` began after the question came, or is 0 where the lease answers at once.
   *
   * requires R3: this replica leads
   * ensures  R4: the answer names an index taken after the question came, and leaves when a round begun after it is confirmed, or under a lease (S20)
   */
  onQuestion(message: Float64Array, index: Slot, round: number): void {
    const state = this.#state;
    if (CONTRACTS) requires(state.role === LEADER, 'R3: only a leader knows the read index');
    if (CONTRACTS) ensures(index >= state.commitWatermark, 'R4: the index covers everything chosen so far');
    const from = message[M_FROM] as MemberIndex;
    const mode = message[READ_INDEX_MODE] === READ_BY_LEASE ? READ_BY_LEASE : READ_BY_ROUND;
    if (round === 0) {
      this.#reply(from, mode, index, message[READ_INDEX_SERIAL], message[READ_INDEX_NONCE]);
      return;
    }
    this.#keep(message, mode, round, index);
  }

  /** Rounds and serials are different numbers: what was kept as a leader and what is passed on never stand side by side. */
  #keep(message: Float64Array, mode: number, round: number, index: Slot): void {
    const keptFor = this.#state.role === LEADER ? this.#state.leadershipSerial : PASSED_ON;
    if (keptFor !== this.#keptFor) this.clear();
    this.#keptFor = keptFor;
    const from = message[M_FROM] as MemberIndex;
    const place = this.#placeFor((from * MODES + mode) * DEPTH);
    this.#round[place] = round;
    this.#roundIndex[place] = index;
    this.#theirSerial[place] = message[READ_INDEX_SERIAL];
    this.#theirNonce[place] = message[READ_INDEX_NONCE];
    this.#pending |= 1 << from;
  }

  /** A free place, or that of the newer question: the older one is answered before, however often it is asked again. */
  #placeFor(first: number): number {
    if (this.#round[first] === 0) return first;
    return this.#round[first + 1] === 0 || this.#round[first + 1] > this.#round[first] ? first + 1 : first;
  }

  /**
   * Rounds up to `confirmed` are answered by an accept quorum.
   *
   * ensures R5: each question whose round is among them is answered once, and no other (S20)
   */
  onConfirmed(confirmed: number): void {
    if (this.#pending === 0) return;
    let pending = 0;
    for (let place = 0; place < PLACES; place++) {
      const round = this.#round[place];
      if (round === 0) continue;
      const from = Math.floor(place / (MODES * DEPTH));
      if (round > confirmed) {
        pending |= 1 << from;
        continue;
      }
      this.#round[place] = 0;
      const mode = Math.floor(place / DEPTH) % MODES;
      this.#reply(from, mode, this.#roundIndex[place], this.#theirSerial[place], this.#theirNonce[place]);
    }
    this.#pending = pending;
  }

  #reply(to: MemberIndex, mode: number, index: Slot, serial: number, nonce: number): void {
    const state = this.#state;
    const at = state.send(READ_INDEX_REPLY, 1 << to, 0);
    const words = state.outbox.words;
    words[at + READ_INDEX_MODE] = mode;
    words[at + READ_INDEX_ANSWER] = index;
    words[at + READ_INDEX_SERIAL] = serial;
    words[at + READ_INDEX_NONCE] = nonce;
  }

  // --- between the two ----------------------------------------------------------------------------------------------

  /**
   * A member that does not hear the leader asks this one, which does and follows too: its next question is good for both.
   *
   * ensures R6: the answer names an index taken after the question came (S20)
   */
  passOn(message: Float64Array): void {
    assert(this.#state.role !== LEADER, 'a leader answers itself');
    const mode = message[READ_INDEX_MODE] === READ_BY_LEASE ? READ_BY_LEASE : READ_BY_ROUND;
    this.#keep(message, mode, this.ask(mode), 0);
  }

  /** In the place of a round stands the serial of the own question. */
  #answerPassedOn(mode: number): void {
    for (let from = 0; from < MEMBERS_MAX; from++) {
      for (let place = (from * MODES + mode) * DEPTH, end = place + DEPTH; place < end; place++) {
        const serial = this.#round[place];
        if (serial === 0 || serial > this.#answered[mode]) continue;
        this.#round[place] = 0;
        this.#reply(from, mode, this.#index[mode] as Slot, this.#theirSerial[place], this.#theirNonce[place]);
      }
    }
  }

  /** Another leads: what was asked of an earlier leadership is asked again. */
  clear(): void {
    this.#round.fill(0);
    this.#pending = 0;
  }
}
