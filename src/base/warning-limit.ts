/** Keeps repeated warnings out of a log, without letting a flood of different ones end all further warnings. */

export const WARNING_PERIOD_MS = 60_000;

export class WarningLimit {
  readonly #kindsMax: number;
  readonly #periodMs: number;
  readonly #sources = new Map<string, { kinds: Set<string>; sinceMs: number }>();

  /** Each source may report `kindsMax` kinds. Then they are forgotten, but at most once per `periodMs`. */
  constructor(kindsMax: number, periodMs = WARNING_PERIOD_MS) {
    this.#kindsMax = kindsMax;
    this.#periodMs = periodMs;
  }

  /**
   * True if a warning of this kind should be shown now. A kind may contain users' text, but a source must not, because
   * sources are never forgotten.
   */
  admits(kind: string, source = '', nowMs = performance.now()): boolean {
    let seen = this.#sources.get(source);
    if (seen?.kinds.has(kind) === true) return false;
    if (seen === undefined || seen.kinds.size >= this.#kindsMax) {
      if (seen !== undefined && nowMs - seen.sinceMs < this.#periodMs) return false;
      seen = { kinds: new Set(), sinceMs: nowMs };
      this.#sources.set(source, seen);
    }
    seen.kinds.add(kind);
    return true;
  }
}
