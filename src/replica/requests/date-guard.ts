/**
 * Keeps a `linearizable` or `lease` read from returning a key that is overdue: its date has passed by this process's
 * wall clock, but not by the shard's calendar. That happens after a pause, and while nothing can be logged.
 *
 *   a run of queries saw an overdue key ─▶ one query at a time ─▶ overdue? wait for a calendar logged after now
 *
 * The end of a TTL counts as a date. A TTL must not depend on equal clocks, so each wait measures how far this clock
 * leads the calendar, and TTLs are then dated that much later. Each calendar can lower that lead.
 *
 * A query of a user's machine likewise waits for the timers that fell due in an outage.
 *
 * The guard only delays or refuses answers, so a wrong clock at this node cannot break linearizability.
 * @hot
 */
import { isOverdue } from '../../machine/kv/overdue.ts';
import { REPLY_NO_CALENDAR, REPLY_NO_SPACE, REPLY_OK } from '../../rings/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';

/** The verdict on a query that must run again later. */
export const WAIT = -1;
/**
 * The leader logs a calendar each second. If none has come for this long, overdue reads are refused at once, because the
 * other reads of their lane wait behind them.
 */
const WAIT_MS_MAX = 3000;

export class DateGuard {
  readonly #driver: GroupDriver;
  readonly #log: Pick<Wal, 'isFull'>;
  /** A calendar from this slot on was proposed after the batch's reads began. It is -1 until one of them is overdue. */
  #firstFreshSlot = -1;
  /** The wall-clock time at which that slot was determined. */
  readonly #freshFromMs = new Float64Array(1);
  /** The applied watermark at which a query was told to wait, or -1. */
  #waitedAt = -1;
  /** The last calendar that was applied when the wait began, and the time of that. Both outlast a batch. */
  #lastCalendarEnd = -1;
  readonly #sinceMs = new Float64Array(1);

  constructor(driver: GroupDriver, log: Pick<Wal, 'isFull'>) {
    this.#driver = driver;
    this.#log = log;
  }

  /** Forgets the batch. */
  clear(): void {
    this.#firstFreshSlot = -1;
    this.#waitedAt = -1;
  }

  /** True if each query must be followed by `judge`. */
  get judgesEach(): boolean {
    return this.#firstFreshSlot >= 0;
  }

  /** True if running the waiting query again would give the same verdict. */
  get isWaiting(): boolean {
    return this.#waitedAt === this.#driver.appliedWatermark && this.#refusal() === WAIT;
  }

  /** Must precede a run of queries, because commands and other lanes have also left dates. */
  beginRun(): void {
    this.#driver.applier.takeEarliestDate();
  }

  /** Returns false if the queries that have just run saw an overdue key. They must then run again, one at a time. */
  admitsRun(readIndex: number): boolean {
    if (this.judgesEach || !this.#sawOverdueKey()) return true;
    this.#firstFreshSlot = Math.max(readIndex, this.#driver.replica.state.window.nextSlot);
    this.#freshFromMs[0] = this.#driver.wallMs();
    return false;
  }

  /** Returns REPLY_OK if the reply of the query that has just run is valid, WAIT, or the status with which it is refused. */
  judge(): number {
    const driver = this.#driver;
    const { applier } = driver;
    const { calendarEnd } = applier;
    this.#waitedAt = -1;
    if (calendarEnd > this.#firstFreshSlot) {
      driver.clockLeadMs = Math.max(driver.clockLeadMs, this.#freshFromMs[0] - applier.calendarMs);
      return REPLY_OK;
    }
    if (!this.#sawOverdueKey()) return REPLY_OK;
    if (calendarEnd !== this.#lastCalendarEnd) {
      this.#lastCalendarEnd = calendarEnd;
      driver.readClock();
      this.#sinceMs[0] = driver.replica.state.clock[0];
    }
    const verdict = this.#refusal();
    if (verdict === WAIT) this.#waitedAt = driver.appliedWatermark;
    return verdict;
  }

  /** Returns REPLY_OK if a query of the user's machine may run, WAIT, or the status with which it is refused. */
  admitsUserQuery(bytes: Uint8Array, offset: number, length: number): number {
    const { applier } = this.#driver;
    // The timers fire in the next batch. If the backlog delays them, the query's reply makes its caller wait instead.
    if (!applier.isCatchingUp || applier.delaysTimers || !applier.awaitsTimers(bytes, offset, length)) return REPLY_OK;
    return this.#log.isFull ? REPLY_NO_SPACE : WAIT;
  }

  #refusal(): number {
    if (this.#log.isFull) return REPLY_NO_SPACE;
    this.#driver.readClock();
    return this.#driver.replica.state.clock[0] - this.#sinceMs[0] < WAIT_MS_MAX ? WAIT : REPLY_NO_CALENDAR;
  }

  #sawOverdueKey(): boolean {
    const dateMs = this.#driver.applier.takeEarliestDate(this.#driver.clockLeadMs);
    return dateMs !== 0 && isOverdue(dateMs, this.#driver.wallMs());
  }
}
