/**
 * Predicts the names that the commands of a store-backed machine will read. Those are unknown until the handlers run,
 * but most machines read the same few under each routing key, such as 'balance'. A wrong guess only wastes a lookup.
 */
import { isShortAscii } from '../../base/utf8.ts';

export const NAMES_MAX = 8;
/** Of every PERIOD commands, the first SAMPLED choose the names. */
const PERIOD = 2048;
const SAMPLED = 32;
const CANDIDATES_MAX = 256;

export class FrequentNames {
  /** Short ASCII names that at least a third of the sampled commands have read. */
  names: readonly string[] = [];
  /** The number of commands in this period. */
  commands = 0;
  /** Set while commands are sampled. */
  #reads: Map<string, number> | undefined = new Map();

  noteRead(name: string): void {
    const reads = this.#reads;
    if (reads !== undefined && reads.size < CANDIDATES_MAX) reads.set(name, (reads.get(name) ?? 0) + 1);
  }

  /** Begins or ends a sample if that is due. Only this call changes `names`. */
  update(): void {
    if (this.commands >= (this.#reads === undefined ? PERIOD : SAMPLED)) this.#turn();
  }

  #turn(): void {
    if (this.#reads === undefined) {
      this.#reads = new Map();
      this.commands = 0;
      return;
    }
    const frequent = [...this.#reads].filter(([name, reads]) => 3 * reads >= this.commands && isShortAscii(name));
    // Property keys are interned, so comparing them with the literals of a machine reads no characters.
    this.names = Object.keys(Object.fromEntries(frequent.slice(0, NAMES_MAX)));
    this.#reads = undefined;
  }
}
