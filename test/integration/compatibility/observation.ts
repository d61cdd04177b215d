/** Records how a concurrent program behaves on one release, and compares two such records. */

/** A count may be this many times that of the earlier release, plus the slack, since interleavings vary between runs. */
const FACTOR = 2;
const SLACK = 3;
/** These all say that nothing was done. Which of them an outage causes depends on timing. */
const NOT_EXECUTED = /^ERR_SYNOD_(TIMEOUT|UNREACHABLE|NO_LEADER)$/;

export class Observation {
  readonly violations = new Set<string>();
  /** The number of failed calls for each error code. */
  readonly errors = new Map<string, number>();
  calls = 0;
  /** The runs of the functions that were passed to those calls. */
  runs = 0;
  longestWaitMs = 0;

  get runsPerCall(): number {
    return this.runs / Math.max(1, this.calls);
  }

  /** Makes a call, and resolves with its error code or with 'done'. */
  async call(work: () => Promise<unknown>): Promise<string> {
    const start = performance.now();
    this.calls += 1;
    try {
      await work();
      return 'done';
    } catch (error) {
      const code = String((error as { code?: string }).code ?? error).replace(NOT_EXECUTED, 'not executed');
      this.errors.set(code, (this.errors.get(code) ?? 0) + 1);
      return code;
    } finally {
      this.longestWaitMs = Math.max(this.longestWaitMs, performance.now() - start);
    }
  }

  require(holds: boolean, violation: string): void {
    if (!holds) this.violations.add(violation);
  }

  /** The longest wait is only reported, because it depends on the host. */
  regressionsFrom(earlier: Observation): string[] {
    const found = [...this.violations];
    for (const [code, count] of this.errors) {
      // It is an improvement if a call whose outcome was unknown is now known not to have been executed.
      const unknown = code === 'not executed' ? earlier.errors.get('ERR_SYNOD_OUTCOME_UNKNOWN') : 0;
      const before = (earlier.errors.get(code) ?? 0) + (unknown ?? 0);
      if (before === 0 || count > FACTOR * before + SLACK)
        found.push(`${count} calls failed with ${code}, against ${before}`);
    }
    if (this.runsPerCall > FACTOR * earlier.runsPerCall + SLACK)
      found.push(`${this.runsPerCall.toFixed(1)} runs per call, against ${earlier.runsPerCall.toFixed(1)}`);
    return found;
  }

  toString(): string {
    const figures = `${this.calls} calls, ${this.runsPerCall.toFixed(1)} runs each, longest wait ${Math.round(this.longestWaitMs)} ms`;
    return [figures, ...[...this.errors].map(([code, count]) => `${count} × ${code}`), ...this.violations].join('; ');
  }
}
