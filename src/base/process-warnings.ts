/** Shows warnings through `process.emitWarning` when the application has no logger or listener that would receive them. */

/** The number of different warnings after which no more are shown. It bounds the memory and the output. */
const KINDS_MAX = 100;
const KIND_LENGTH_MAX = 400;
/** The parts in which repetitions of one warning differ: quoted names, and numbers such as those of shards and slots. */
const DETAILS = /"(?:[^"\\\n]|\\.)*"|\d+/g;

export class ProcessWarnings {
  readonly #kinds = new Set<string>();

  /** Emits a `SynodWarning`, unless an earlier one differed from it only in numbers and quoted names. */
  emit(text: string, code?: string): void {
    if (this.#kinds.size >= KINDS_MAX) return;
    const kind = text.replace(DETAILS, '').slice(0, KIND_LENGTH_MAX);
    if (this.#kinds.has(kind)) return;
    this.#kinds.add(kind);
    const isLast = this.#kinds.size === KINDS_MAX;
    process.emitWarning(text, {
      type: 'SynodWarning',
      ...(code !== undefined && { code }),
      ...(isLast && { detail: 'Further warnings are not shown. Pass a logger to receive all of them.' }),
    });
  }
}
