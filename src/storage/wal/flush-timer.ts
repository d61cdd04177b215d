/**
 * Times a device's writes, one at a time, so that a worker waits for the disk on its own thread only while that is brief.
 * The same thread may own the node's sockets, and every hop of every call would wait with it.
 * @hot
 */

/** A longer write gains nothing from saving a change of thread. */
const BRIEF_MS = 5;
/** After such a write, none is brief for this multiple of its duration, so a disk that stalls now and then rarely blocks. */
const DISTRUST_FACTOR = 10;
const DISTRUST_MS_MAX = 30_000;
/** A write of this length waited for the disk's latency rather than for its bandwidth. */
const SLOW_MS = 100;

const STARTED = 0;
const DISTRUSTED_UNTIL = 1;

export class FlushTimer {
  /** True if all recent writes were short enough for the worker to perform the next one itself. */
  isBrief = true;
  /** True if the last write took at least SLOW_MS. */
  isSlow = false;
  readonly #nowMs: Float64Array;
  readonly #readClock: () => void;
  readonly #times = new Float64Array(2);
  #isTiming = false;
  #serial = 0;

  /** `readClock` writes monotonic milliseconds to `nowMs[0]`. */
  constructor(nowMs: Float64Array, readClock: () => void) {
    this.#nowMs = nowMs;
    this.#readClock = readClock;
  }

  /** Call it before submitting the write with this serial number. */
  onSubmit(serial: number): void {
    if (this.#isTiming) return;
    this.#isTiming = true;
    this.#serial = serial;
    this.#readClock();
    this.#times[STARTED] = this.#nowMs[0];
  }

  /** Reports that the writes up to `serial` are durable. Serial numbers wrap at 32 bits. */
  onDurable(serial: number): void {
    if (!this.#isTiming || ((serial - this.#serial) | 0) < 0) return;
    this.#isTiming = false;
    this.#readClock();
    const times = this.#times;
    const tookMs = this.#nowMs[0] - times[STARTED];
    if (tookMs > BRIEF_MS) {
      const until = this.#nowMs[0] + Math.min(DISTRUST_FACTOR * tookMs, DISTRUST_MS_MAX);
      if (until > times[DISTRUSTED_UNTIL]) times[DISTRUSTED_UNTIL] = until;
    }
    this.isBrief = this.#nowMs[0] >= times[DISTRUSTED_UNTIL];
    this.isSlow = tookMs >= SLOW_MS;
  }
}
