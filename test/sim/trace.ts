/**
 * The trace of a simulator run, with one line per state change. It keeps the last lines, and can also print every line
 * and frame. Its contents depend only on the seed, so they are identical on every machine.
 */
import type { MemberIndex, Tick } from '../../src/base/types.ts';
import { MESSAGE_FIELDS } from '../../src/paxos/message.ts';
import { decodeFrame } from '../../src/transport/frame.ts';
import { describeMessage } from '../interaction/describe.ts';

const LINES = 40;
const message = new Float64Array(MESSAGE_FIELDS);

export class Trace {
  readonly #print: ((line: string) => void) | undefined;
  #lines: string[] = [];

  /** If `print` is given, it receives every line, and frames are traced too. */
  constructor(print?: (line: string) => void) {
    this.#print = print;
  }

  /** True if frames should be traced. */
  get isFull(): boolean {
    return this.#print !== undefined;
  }

  add(tick: Tick, text: string): void {
    const line = `${String(tick).padStart(8)}  ${text}`;
    this.#print?.(line);
    this.#lines.push(line);
    if (this.#lines.length > 4 * LINES) this.#lines = this.#lines.slice(-LINES);
  }

  /** Traces an outgoing frame whose header begins at `words[start]`. */
  addFrame(tick: Tick, to: MemberIndex, words: Int32Array, start: number): void {
    decodeFrame(words, start, to, message);
    this.add(tick, describeMessage(message));
  }

  last(): string[] {
    return this.#lines.slice(-LINES);
  }
}
