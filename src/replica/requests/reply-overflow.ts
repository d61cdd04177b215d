/**
 * Holds replies that a lane's client has not received and that its session must evict. One slot can contain thousands
 * of short commands with long replies. Every replica that may have to answer the lane holds them, while eviction from
 * the session stays the same on all replicas (S18).
 *
 *   applied ─▶ session's replies ─ about to be evicted ─▶ held until the client has them ─▶ completion ring
 */
import { assert } from '../../base/assert.ts';
import { align } from '../../base/bits.ts';
import { RECORD_ALIGNMENT, REPLY_SIZE_WORD } from '../../rings/layout.ts';
import type { ReplyStore } from '../apply/reply-store.ts';

/**
 * The maximum total size of the undelivered replies that are saved from eviction for one client. No new commands are
 * read from the client while such replies exist, so the limit only has to cover the lane's window. That begins with 256
 * commands, each of which may have a reply of 1 MiB, and grows only as far as replies can be written in its time.
 */
const HELD_BYTES_MAX = 1 << 30;
/** The same at a replica that does not serve the lane, and needs the replies only after a failover. */
const SPARE_BYTES_MAX = 1 << 26;

export interface HeldRun {
  readonly first: number;
  readonly count: number;
  readonly words: Int32Array;
}

/** Returns the part of `run`, a sequence of consecutive replies, that starts with the reply to request `number`. */
function rest(run: HeldRun, number: number): HeldRun {
  assert(number >= run.first && number < run.first + run.count, 'the request number must be inside the run');
  let word = 0;
  for (let n = run.first; n < number; n++) word += align(run.words[word + REPLY_SIZE_WORD], RECORD_ALIGNMENT) >> 2;
  return { first: number, count: run.first + run.count - number, words: run.words.subarray(word) };
}

export class ReplyOverflow {
  #runs: HeldRun[] = [];
  #bytes = 0;

  /** One more than the highest request number whose reply is saved here, or 0 if no reply is saved. */
  get end(): number {
    const last = this.#runs.at(-1);
    return last === undefined ? 0 : last.first + last.count;
  }

  /**
   * Returns the saved replies from request `number` to the end of the chunk in which they were saved. Returns undefined
   * if the reply to `number` is not saved.
   */
  from(number: number): HeldRun | undefined {
    const run = this.#runs.find(({ first, count }) => number < first + count);
    if (run === undefined || run.first > number) return undefined;
    return run.first === number ? run : rest(run, number);
  }

  /**
   * Saves a copy of about `bytesMax` bytes of the oldest replies in `store`, which are about to be evicted. Does
   * nothing if those replies are already saved, if they do not directly follow the saved ones, or if the limit has
   * been reached.
   */
  take(store: ReplyStore, bytesMax: number, isServing = false): void {
    const number = store.oldestNumber;
    if (this.#bytes >= (isServing ? HELD_BYTES_MAX : SPARE_BYTES_MAX) || (this.end !== 0 && this.end !== number))
      return;
    const bytes = new Uint8Array(store.measure(number, bytesMax));
    const words = new Int32Array(bytes.buffer);
    const count = store.copy(number, bytes, words, 0, bytes.length);
    assert(count > 0, 'the oldest reply must still be stored when it is copied to the overflow');
    this.#runs.push({ first: number, count, words });
    this.#bytes += bytes.length;
  }

  /** Frees the saved replies to requests below `number`, because the client has received them. */
  settle(number: number): void {
    while (this.#runs.length > 0) {
      const { first, count, words } = this.#runs[0] as HeldRun;
      if (first + count > number) return;
      this.#runs.shift();
      this.#bytes -= words.byteLength;
    }
  }

  clear(): void {
    this.#runs = [];
    this.#bytes = 0;
  }
}
