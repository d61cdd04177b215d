/** Shows warnings through `process.emitWarning` when the application has no logger or listener that would receive them. */
import { WarningLimit } from './warning-limit.ts';

const KINDS_MAX = 100;
const KIND_LENGTH_MAX = 400;
/** The parts in which repetitions of one warning differ: quoted names, and numbers such as those of shards and slots. */
const DETAILS = /"(?:[^"\\\n]|\\.)*"|\d+/g;

export class ProcessWarnings {
  readonly #limit: WarningLimit;

  /** At most `KINDS_MAX` different warnings are shown per `periodMs`. With 0, every different one is shown. */
  constructor(periodMs?: number) {
    this.#limit = new WarningLimit(KINDS_MAX, periodMs);
  }

  /** Emits a `SynodWarning`, unless an earlier one differed from it only in numbers and quoted names. */
  emit(text: string, code?: string): void {
    if (this.#limit.admits(text.replace(DETAILS, '').slice(0, KIND_LENGTH_MAX)))
      process.emitWarning(text, { type: 'SynodWarning', ...(code !== undefined && { code }) });
  }
}
