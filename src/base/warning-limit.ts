/** Keeps repeated warnings out of a log, without letting a flood of different ones end all further warnings. */

export const WARNING_PERIOD_MS = 60_000;

export class WarningLimit {
  readonly #kindsMax: number;
  readonly #periodMs: number;
  readonly #repeats: boolean;
  readonly #sources = new Map<string, { kinds: Set<string>; sinceMs: number }>();

  /**
   * Each source may report `kindsMax` kinds. Then they are forgotten, but at most once per `periodMs`. With `repeats`,
   * they are forgotten after every period.
   */
  constructor(kindsMax: number, periodMs = WARNING_PERIOD_MS, repeats = false) {
    this.#repeats = repeats;
    this.#kindsMax = kindsMax;
    this.#periodMs = periodMs;
  }

  /**
   * True if a warning of this kind should be shown now. A kind may contain users' text, but a source must not, because
   * sources are never forgotten.
   */
  admits(kind: string, source = '', nowMs = performance.now()): boolean {
    let seen = this.#sources.get(source);
    const mayForget = this.#repeats || (seen?.kinds.size === this.#kindsMax && !seen.kinds.has(kind));
    if (seen === undefined || (mayForget && nowMs - seen.sinceMs >= this.#periodMs)) {
      seen = { kinds: new Set(), sinceMs: nowMs };
      this.#sources.set(source, seen);
    }
    if (seen.kinds.has(kind) || seen.kinds.size === this.#kindsMax) return false;
    seen.kinds.add(kind);
    return true;
  }
}

/** For events that an operator must see for as long as they go on, such as refused connections. */
export const recurringWarnings = (): WarningLimit => new WarningLimit(256, 5000, true);
