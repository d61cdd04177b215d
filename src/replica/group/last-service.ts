/**
 * Knows when the shard last ran, which limits the downtime that a new leader logs. Two leaders' wall clocks show that
 * time plus their difference, so every change to a clock that is ahead would otherwise shorten the TTLs.
 *
 *   a leader proposes, a follower gets its ACCEPT ─▶ STATUS_REPLY and TRANSFER pass the age of that on ─▶ next leader
 *
 * While anything waits for its time, a leader proposes once a second, even in a quiesced shard. A candidate has heard
 * from a majority, or from the old leader, and so learns of the last chosen slot unless that member has restarted since.
 *
 * What a leader sends does not count until its first calendar is chosen. It might fail before that, and the next leader
 * must then log the downtime. The heartbeat that follows counts once, as does the first one that a restarted replica
 * gets, because the leader may fail before its next proposal.
 *
 * A leader also sends while nothing can be chosen. The measurement of stalled-time.ts then takes precedence.
 * @hot
 */
import type { Slot } from '../../base/types.ts';
import {
  ACCEPT,
  ACCEPT_FLAGS,
  BEFORE_CALENDAR,
  HEARTBEAT,
  HEARTBEAT_QUIESCE,
  isCommitNotice,
  LAST_SERVICE_AGE,
  M_BALLOT,
  M_KIND,
  PRECEDES_CALENDAR,
  STALL,
  STATUS_REPLY,
  TRANSFER,
} from '../../paxos/message.ts';
import type { DriverClock } from './ports.ts';

/** The usual distance between two proposals, which is no downtime. */
export const CHECKPOINT_MS = 1000;
/** An older age is sent as this one. It exceeds what a calendar can name as a limit, and stays below STOP_SIGN. */
const AGE_MS_MAX = 2 ** 29;

const carriesAge = (kind: number): boolean => kind === STATUS_REPLY || kind === TRANSFER || kind === STALL;

interface LeaderState {
  readonly leadershipSerial: number;
  readonly commitWatermark: Slot;
}

export class LastService {
  readonly #clock: DriverClock;
  readonly #state: LeaderState;
  /** The monotonic time at which the shard is last known to have run. */
  readonly #atMs = Float64Array.of(Number.NEGATIVE_INFINITY);
  /** The last leadership in which this replica has proposed a calendar, and the slot of its first. */
  #calendarSerial = -1;
  #calendarSlot: Slot = 0;
  #hasNotedCalendar = false;
  /** The ballot of a leader whose last message preceded its first calendar, or -1. */
  readonly #markedBallot = Float64Array.of(-1);

  constructor(clock: DriverClock, state: LeaderState) {
    this.#clock = clock;
    this.#state = state;
  }

  /** Records that the shard last ran this long ago. */
  note(ageMs: number): void {
    this.#clock.read();
    this.#atMs[0] = Math.max(this.#atMs[0], this.#clock.ms[0] - ageMs);
  }

  /** The time since the shard last ran, by the last reading of the clock. It is Infinity if that is unknown. */
  get ageMs(): number {
    return this.#clock.ms[0] - this.#atMs[0];
  }

  /** The clock is as old as the worker's iteration, which is exact enough on the hot path. */
  #noteIteration(): void {
    this.#atMs[0] = this.#clock.ms[0];
  }

  /** Returns how long the shard can have been down, or Infinity if only the wall clocks can tell. */
  downMsMax(): number {
    this.#clock.read();
    return this.ageMs - CHECKPOINT_MS;
  }

  /** Announces the slot with which this leader settles the downtime. */
  onFirstCalendar(slot: Slot): void {
    this.#calendarSerial = this.#state.leadershipSerial;
    this.#calendarSlot = slot;
    this.#hasNotedCalendar = false;
  }

  onProposed(): void {
    if (this.#hasChosenCalendar) this.#noteIteration();
  }

  get #isKnown(): boolean {
    return this.#atMs[0] !== Number.NEGATIVE_INFINITY;
  }

  /** It is valid only while this replica leads. */
  get #hasChosenCalendar(): boolean {
    return this.#calendarSerial === this.#state.leadershipSerial && this.#state.commitWatermark > this.#calendarSlot;
  }

  /** Fills in the fields of an outgoing message that the core leaves empty. */
  onSend(message: Float64Array): void {
    const kind = message[M_KIND];
    if (kind === ACCEPT) message[ACCEPT_FLAGS] = this.#hasChosenCalendar ? 0 : PRECEDES_CALENDAR;
    else if (kind === HEARTBEAT) this.#markHeartbeat(message);
    else if (carriesAge(kind)) {
      if (kind === TRANSFER) this.#noteCalendar();
      const ageMs = Math.min(Math.floor(this.#clock.ms[0] - this.#atMs[0]), AGE_MS_MAX);
      message[LAST_SERVICE_AGE] = this.#isKnown ? 1 + ageMs : 0;
    }
  }

  #markHeartbeat(message: Float64Array): void {
    this.#noteCalendar();
    if (!this.#hasChosenCalendar && !isCommitNotice(message) && message[HEARTBEAT_QUIESCE] === 0)
      message[HEARTBEAT_QUIESCE] = BEFORE_CALENDAR;
  }

  #noteCalendar(): void {
    if (this.#hasNotedCalendar || !this.#hasChosenCalendar) return;
    this.#hasNotedCalendar = true;
    this.#noteIteration();
  }

  onReceive(message: Float64Array): void {
    const kind = message[M_KIND];
    if (kind === ACCEPT && message[ACCEPT_FLAGS] < PRECEDES_CALENDAR) this.#noteIteration();
    else if (kind === ACCEPT) this.#markedBallot[0] = message[M_BALLOT];
    else if (kind === HEARTBEAT && !isCommitNotice(message)) this.#onHeartbeat(message);
    else if (carriesAge(kind) && message[LAST_SERVICE_AGE] > 0) this.note(message[LAST_SERVICE_AGE] - 1);
  }

  #onHeartbeat(message: Float64Array): void {
    if (message[HEARTBEAT_QUIESCE] === BEFORE_CALENDAR) {
      this.#markedBallot[0] = message[M_BALLOT];
      return;
    }
    if (!this.#isKnown || message[M_BALLOT] === this.#markedBallot[0]) this.#noteIteration();
    this.#markedBallot[0] = -1;
  }
}
