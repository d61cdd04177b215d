/**
 * Measures how far a shard's log has fallen behind real time while no slot is chosen, as on full disks. A leader keeps
 * sending messages then, so their age (last-service.ts) would hide the outage from its successor.
 *
 *   a leader that is two seconds behind ─▶ STALL with its heartbeats ─▶ STALL with STATUS_REPLY and TRANSFER ─▶ next leader
 *
 * A STALL frame carries a reading: the log time that the shard would have now, and the applied watermark from which on
 * that holds. The next leader first applies the slots that it has recovered. The reading less the log time is then the
 * downtime, whichever of the waiting slots were chosen, and whatever the wall clocks say.
 *
 * An opening takes its own downtime off the reading. What remains lasts only until the next ordinary slot, which may
 * start a time to live that the earlier outage must not shorten.
 * @hot
 */
import { RULES_15 } from '../../base/rules.ts';
import type { Slot } from '../../base/types.ts';
import {
  ACCEPT,
  ACCEPT_FLAGS,
  HEARTBEAT,
  isCommitNotice,
  M_KIND,
  PRECEDES_CALENDAR,
  STALL,
  STALL_IS_FINAL,
  STALL_LOG_TIME,
  STALL_WATERMARK,
  STATUS_REPLY,
  TRANSFER,
} from '../../paxos/message.ts';
import type { Applier } from '../apply/applier.ts';
import { OPENING_TAG } from '../apply/batch-header.ts';
import { readDowntime } from '../apply/calendar-stamp.ts';
import { CHECKPOINT_MS, type LastService } from './last-service.ts';
import type { DriverClock } from './ports.ts';

/** A log that is further behind has missed a checkpoint, and a calendar would name a downtime. */
export const STALL_MS = 2 * CHECKPOINT_MS;
const UNKNOWN = Number.NEGATIVE_INFINITY;

// Indexes into `#numbers`.
/** The reading minus the monotonic clock, and the first slot that it does not take into account. */
const BASE = 0;
const FROM = 1;
/** The applied watermark that this object has followed, and that after the last opening or snapshot. */
const APPLIED = 2;
const OPENED = 3;
/** This leader's log time minus the monotonic clock, and the downtime that it owes for its opening. */
const OWN_BASE = 4;
const OWED = 5;
const FIELDS = 6;

interface Shard {
  readonly appliedWatermark: Slot;
  readonly applier: Pick<Applier, 'logTimeMs' | 'dueMs'> & { readonly version: { readonly rules: number } };
  readonly replica: { readonly isLeader: boolean; readonly state: { readonly leadershipSerial: number } };
  readonly lastService: Pick<LastService, 'ageMs'>;
}

export class StalledTime {
  readonly #clock: DriverClock;
  readonly #shard: Shard;
  readonly #numbers = new Float64Array(FIELDS).with(BASE, UNKNOWN);
  /** True if the next slot that is no opening ends the reading. */
  #isFinal = false;
  /** The last leadership in which this replica has applied its opening. */
  #openSerial = -1;

  constructor(clock: DriverClock, shard: Shard) {
    this.#clock = clock;
    this.#shard = shard;
  }

  /** Returns how long the shard has been down if the applied slots are all of its log. Without a reading, it is `otherwise`. */
  downMsMax(otherwise: number): number {
    if (!this.#hasReading()) return otherwise;
    this.#clock.read();
    return this.#numbers[BASE] + this.#clock.ms[0] - this.#shard.applier.logTimeMs - CHECKPOINT_MS;
  }

  /**
   * Makes a reading of the downtime, before a leader that has applied its whole log proposes its opening. A successor
   * that finds this opening then does not count the same downtime again.
   */
  beforeOpening(downMs: number): void {
    const { applier, appliedWatermark } = this.#shard;
    if (this.#hasReading() || downMs === Number.POSITIVE_INFINITY) return;
    this.#adopt(appliedWatermark, applier.logTimeMs + downMs + CHECKPOINT_MS, false);
  }

  /** Called when this leader has applied its opening. Its next calendar will name `owedMs` as downtime. */
  onOpen(owedMs: number): void {
    this.#openSerial = this.#shard.replica.state.leadershipSerial;
    this.#numbers[OWN_BASE] = this.#shard.applier.logTimeMs - this.#clock.ms[0];
    this.#numbers[OWED] = owedMs;
  }

  /** Follows the batch of `length` bytes that has just been applied. */
  onApplied(slot: Slot, words: Int32Array, offset: number, length: number): void {
    const numbers = this.#numbers;
    if (numbers[APPLIED] !== slot) this.#skipTo(slot);
    numbers[APPLIED] = slot + 1;
    const isOpening = length > 0 && words[offset >> 2] === OPENING_TAG;
    if (isOpening) numbers[OPENED] = slot + 1;
    else numbers[OWED] = 0;
    if (numbers[BASE] === UNKNOWN || slot < numbers[FROM]) return;
    numbers[FROM] = slot + 1;
    if (isOpening) {
      numbers[BASE] -= readDowntime(words, offset, length);
      this.#isFinal = true;
    } else if (this.#isFinal || !this.#isBehind(BASE)) numbers[BASE] = UNKNOWN;
  }

  /** Returns true if a STALL frame should precede this outgoing message. */
  precedes(message: Float64Array): boolean {
    const kind = message[M_KIND];
    const isElection = kind === STATUS_REPLY || kind === TRANSFER;
    const isEarly = kind === ACCEPT && message[ACCEPT_FLAGS] >= PRECEDES_CALENDAR;
    if (!isElection && !isEarly && (kind !== HEARTBEAT || isCommitNotice(message))) return false;
    const { applier, appliedWatermark, lastService, replica } = this.#shard;
    // A node of 0.14 refuses the frame.
    if (applier.version.rules < RULES_15) return false;
    // The log of a shard in which nothing waits for its time is always behind.
    if (applier.dueMs === Number.POSITIVE_INFINITY) return isElection && this.#hasReading();
    const numbers = this.#numbers;
    const isOpen = replica.isLeader && replica.state.leadershipSerial === this.#openSerial;
    if (isOpen && (numbers[OWED] > 0 || this.#isBehind(OWN_BASE)))
      this.#adopt(appliedWatermark, numbers[OWN_BASE] + this.#clock.ms[0] + numbers[OWED], numbers[OWED] > 0);
    if (this.#hasReading()) return this.#isBehind(BASE);
    // Without a reading, the frame gives a member that has restarted the age of the last service.
    return !isOpen && !isElection && lastService.ageMs > STALL_MS && lastService.ageMs < Number.POSITIVE_INFINITY;
  }

  /** Turns a copy of the message for which `precedes` was true into the STALL frame. */
  fill(frame: Float64Array): void {
    const numbers = this.#numbers;
    frame[M_KIND] = STALL;
    frame[STALL_WATERMARK] = numbers[FROM];
    frame[STALL_LOG_TIME] = Math.max(0, Math.floor(numbers[BASE] + this.#clock.ms[0]));
    frame[STALL_IS_FINAL] = Number(this.#isFinal);
  }

  onFrame(frame: Float64Array): void {
    const { appliedWatermark } = this.#shard;
    const [from, isFinal] = [frame[STALL_WATERMARK], frame[STALL_IS_FINAL] === 1];
    this.#follow();
    const isOutdated = from < (isFinal ? appliedWatermark : this.#numbers[OPENED]);
    if (frame[STALL_LOG_TIME] === 0 || isOutdated) return;
    this.#clock.read();
    this.#adopt(Math.max(from, appliedWatermark), frame[STALL_LOG_TIME], isFinal);
  }

  /** Keeps the later of two readings. At one watermark that is the higher one, because a delay only lowers a reading. */
  #adopt(from: number, logTimeMs: number, isFinal: boolean): void {
    const numbers = this.#numbers;
    const base = logTimeMs - this.#clock.ms[0];
    if (this.#hasReading() && (from < numbers[FROM] || (from === numbers[FROM] && base <= numbers[BASE]))) return;
    numbers[FROM] = from;
    numbers[BASE] = base;
    this.#isFinal = isFinal;
  }

  #isBehind(base: typeof BASE | typeof OWN_BASE): boolean {
    return this.#numbers[base] + this.#clock.ms[0] - this.#shard.applier.logTimeMs > STALL_MS;
  }

  #hasReading(): boolean {
    this.#follow();
    return this.#numbers[BASE] !== UNKNOWN;
  }

  #follow(): void {
    if (this.#numbers[APPLIED] !== this.#shard.appliedWatermark) this.#skipTo(this.#shard.appliedWatermark);
  }

  /** A snapshot has replaced some slots, which may have held an opening. */
  #skipTo(watermark: Slot): void {
    const numbers = this.#numbers;
    if (numbers[FROM] < watermark || watermark < numbers[APPLIED]) numbers[BASE] = UNKNOWN;
    numbers[APPLIED] = watermark;
    numbers[OPENED] = watermark;
  }
}
