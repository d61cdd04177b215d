/**
 * A query that a worker was running when its lane left that replica. The next replica skips it, so its outcome must
 * come from the old one: an answer in that replica's completion ring, or the end of the worker.
 */
import { align, fromWords } from '../../base/bits.ts';
import {
  COMMAND_NUMBER_HIGH_MASK,
  RECORD_ALIGNMENT,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  REPLY_HEADER_BYTES,
  REPLY_QUERY_CRASHED,
  REPLY_QUERY_SKIPPED,
  REPLY_SIZE_WORD,
  REPLY_STATUS_WORD,
  RUN_COUNT_WORD,
  RUN_FIRST_LOW_WORD,
  RUN_HEADER_BYTES,
  RUN_WATERMARK_WORD,
  TYPE_REPLIES,
} from '../../rings/layout.ts';
import { markedQuery } from '../../rings/query-mark.ts';
import { RingConsumer } from '../../rings/ring.ts';

/** `status` is one of REPLY_*, and `applied` the replica's applied watermark when it answered. */
export interface QueryOutcome {
  status: number;
  bytes: Uint8Array;
  applied: number;
}

const without = (status: number): QueryOutcome => ({ status, bytes: new Uint8Array(0), applied: 0 });

export class LeftQuery {
  readonly number: number;
  /** Undefined while the worker is running the query. Only `check` sets it. */
  outcome: QueryOutcome | undefined;
  readonly #ring: SharedArrayBuffer;
  readonly #words: Int32Array;
  readonly #hasWorkerEnded: () => boolean;

  constructor(number: number, ring: SharedArrayBuffer, hasWorkerEnded: () => boolean) {
    this.number = number;
    this.#ring = ring;
    this.#words = new Int32Array(ring);
    this.#hasWorkerEnded = hasWorkerEnded;
    // A restarted worker clears the mark as soon as it has the new route.
    this.check();
  }

  /** Returns true once the outcome is known. No record of the ring may be released before that. */
  check(): boolean {
    if (this.outcome !== undefined) return true;
    const hasEnded = this.#hasWorkerEnded();
    const isMarked = markedQuery(this.#words, this.number, 1) !== 0;
    if (isMarked && !hasEnded) return false;
    this.outcome = this.#findAnswer() ?? without(isMarked ? REPLY_QUERY_CRASHED : REPLY_QUERY_SKIPPED);
    return true;
  }

  #findAnswer(): QueryOutcome | undefined {
    const consumer = new RingConsumer(this.#ring);
    const { words, bytes } = consumer;
    for (let run = consumer.next() >> 2; run >= 0; run = consumer.next() >> 2) {
      const type = words[run + RECORD_TYPE_WORD];
      if (type >>> RECORD_TYPE_SHIFT !== TYPE_REPLIES) continue;
      const index = this.number - fromWords(words[run + RUN_FIRST_LOW_WORD], type & COMMAND_NUMBER_HIGH_MASK);
      if (index < 0 || index >= words[run + RUN_COUNT_WORD]) continue;
      let at = 4 * run + RUN_HEADER_BYTES;
      for (let i = 0; i < index; i++) at += align(words[(at >> 2) + REPLY_SIZE_WORD], RECORD_ALIGNMENT);
      return {
        status: words[(at >> 2) + REPLY_STATUS_WORD],
        bytes: bytes.slice(at + REPLY_HEADER_BYTES, at + words[(at >> 2) + REPLY_SIZE_WORD]),
        applied: fromWords(words[run + RUN_WATERMARK_WORD], words[run + RUN_WATERMARK_WORD + 1]),
      };
    }
    return undefined;
  }
}
