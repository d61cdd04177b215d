/**
 * Checks one shard's log time after every slot: since each earlier command was sent, it must not have advanced further
 * than real time (S19). Otherwise that command's time to live would end early.
 */
export class LogTimeChecker {
  readonly #rate: number;
  readonly #slackMs: number;
  /** The command that allows log time the least, and the highest log time so far. */
  #tightest = { logTimeMs: Number.POSITIVE_INFINITY, sentMs: 0 };
  #highestMs = 0;
  violation = '';

  /** A leader's clock runs at most at `rate`. `slackMs` covers the rounding of the clocks. */
  constructor(rate = 1, slackMs = 1) {
    this.#rate = rate;
    this.#slackMs = slackMs;
  }

  /** Called when any replica applies a command that was sent at the real time `sentMs`. */
  onCommand(logTimeMs: number, sentMs: number): void {
    if (logTimeMs < this.#allowedAt(sentMs)) this.#tightest = { logTimeMs, sentMs };
  }

  /** Called when any replica applies a slot. One with a new highest log time follows all commands so far. */
  onSlot(logTimeMs: number, nowMs: number): void {
    if (logTimeMs <= this.#highestMs) return;
    this.#highestMs = logTimeMs;
    if (logTimeMs <= this.#allowedAt(nowMs) + this.#slackMs) return;
    const [logMs, realMs] = [logTimeMs - this.#tightest.logTimeMs, Math.round(nowMs - this.#tightest.sentMs)];
    this.violation ||= `log time advanced by ${logMs} ms in the ${realMs} ms since a command was sent`;
  }

  #allowedAt(realMs: number): number {
    return this.#tightest.logTimeMs + this.#rate * (realMs - this.#tightest.sentMs);
  }
}
