/**
 * Knows when the shard last ran, which limits the downtime that a new leader logs. Two leaders' wall clocks show that
 * time plus their difference, so every change to a clock that is ahead would otherwise shorten the TTLs.
 *
 *   a leader proposes, a follower gets its ACCEPT ─▶ STATUS_REPLY and TRANSFER pass the age of that on ─▶ next leader
 *
 * While anything waits for its time, a leader proposes once a second, even in a quiesced shard. A candidate has heard
 * from a majority, or from the old leader, and so learns of the last chosen slot unless that member has restarted since.
 *
 * A leader's slots before its first calendar do not count. It might fail before it has logged the downtime, which the
 * next leader must then do. A replica that has just started also believes the heartbeat of a leader that was elected
 * without it, because it may be needed before the next proposal.
 * @hot
 */
import type { Slot } from '../../base/types.ts';
import {
  ACCEPT,
  ACCEPT_FLAGS,
  HEARTBEAT,
  LAST_SERVICE_AGE,
  M_BALLOT,
  M_KIND,
  M_SLOT,
  PRECEDES_CALENDAR,
  PREPARE,
  STATUS_REPLY,
  TRANSFER,
} from '../../paxos/message.ts';
import type { DriverClock } from './ports.ts';

/** The usual distance between two proposals, which is no downtime. */
const CHECKPOINT_MS = 1000;
/** An older age is sent as this one. It exceeds what a calendar can name as a limit, and stays below STOP_SIGN. */
const AGE_MS_MAX = 2 ** 29;

export class LastService {
  readonly #clock: DriverClock;
  readonly #state: { readonly leadershipSerial: number };
  /** The monotonic time at which the shard is last known to have run. */
  readonly #atMs = Float64Array.of(Number.NEGATIVE_INFINITY);
  /** The last leadership in which this replica has logged a calendar, and the slot of its first. */
  #calendarSerial = -1;
  #calendarSlot: Slot = 0;
  /** The highest ballot of an election that this replica has witnessed. */
  readonly #electedBallot = Float64Array.of(-1);

  constructor(clock: DriverClock, state: { readonly leadershipSerial: number }) {
    this.#clock = clock;
    this.#state = state;
  }

  /** Records that the shard is running now. */
  note(): void {
    this.#clock.read();
    this.#noteIteration();
  }

  /** The clock is as old as the worker's iteration, which is exact enough on the hot path. */
  #noteIteration(): void {
    this.#atMs[0] = this.#clock.ms[0];
  }

  /** Returns how long the shard can have been down, or Infinity if only the wall clocks can tell. */
  downMsMax(): number {
    this.#clock.read();
    return this.#clock.ms[0] - this.#atMs[0] - CHECKPOINT_MS;
  }

  /** Announces the slot with which this leader settles the downtime. */
  onFirstCalendar(slot: Slot): void {
    this.#calendarSerial = this.#state.leadershipSerial;
    this.#calendarSlot = slot;
  }

  onProposed(slot: Slot): void {
    if (!this.#precedesCalendar(slot)) this.#noteIteration();
  }

  get #isKnown(): boolean {
    return this.#atMs[0] !== Number.NEGATIVE_INFINITY;
  }

  #precedesCalendar(slot: number): boolean {
    return this.#calendarSerial !== this.#state.leadershipSerial || slot < this.#calendarSlot;
  }

  /** Fills in the fields of an outgoing message that the core leaves empty. */
  onSend(message: Float64Array): void {
    const kind = message[M_KIND];
    if (kind === ACCEPT) message[ACCEPT_FLAGS] = this.#precedesCalendar(message[M_SLOT]) ? PRECEDES_CALENDAR : 0;
    else if ((kind === STATUS_REPLY || kind === TRANSFER) && this.#isKnown)
      message[LAST_SERVICE_AGE] = 1 + Math.min(Math.floor(this.#clock.ms[0] - this.#atMs[0]), AGE_MS_MAX);
  }

  onReceive(message: Float64Array): void {
    const kind = message[M_KIND];
    if (kind === ACCEPT && message[ACCEPT_FLAGS] < PRECEDES_CALENDAR) this.#noteIteration();
    else if (kind === PREPARE) this.#electedBallot[0] = Math.max(this.#electedBallot[0], message[M_BALLOT]);
    else if (kind === HEARTBEAT && message[M_BALLOT] > this.#electedBallot[0] && !this.#isKnown) this.#noteIteration();
    else if ((kind === STATUS_REPLY || kind === TRANSFER) && message[LAST_SERVICE_AGE] > 0) {
      this.#clock.read();
      this.#atMs[0] = Math.max(this.#atMs[0], this.#clock.ms[0] - (message[LAST_SERVICE_AGE] - 1));
    }
  }
}
