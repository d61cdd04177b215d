/**
 * Shows a worker which groups have updates in their lanes, so that it need not poll the others. A set bit means that the
 * worker listens.
 *
 *   worker                                client
 *   bit clear? set it                     publish in the lane
 *   read the group's lanes                bit set? clear it, count; ring the doorbell
 *
 * All steps are sequentially consistent. A client that finds the bit clear has therefore published before the worker
 * sets it and reads the lanes.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { GROUPS_MAX } from '../base/limits.ts';
import type { GroupId } from '../base/types.ts';
import type { Doorbell } from './doorbell.ts';
import { WORKER_QUIET_WORD, WORKER_STIRS_WORD } from './layout.ts';

const WORDS = GROUPS_MAX / 32;

/** Lets a client wake a worker thread and make it poll one particular group. */
export class GroupDoorbell {
  readonly #words: Int32Array;
  readonly #word: number;
  readonly #bit: number;
  readonly #doorbell: Pick<Doorbell, 'ring'>;

  constructor(words: Int32Array, group: GroupId, doorbell: Pick<Doorbell, 'ring'>) {
    assert(group >= 0 && group < GROUPS_MAX, 'the group must be inside the wake-up bitmap');
    this.#words = words;
    this.#word = WORKER_QUIET_WORD + (group >> 5);
    this.#bit = 1 << (group & 31);
    this.#doorbell = doorbell;
  }

  /** Wakes the group and its worker. Call this after publishing a request to the group. */
  ring(): void {
    if ((Atomics.load(this.#words, this.#word) & this.#bit) !== 0) {
      Atomics.and(this.#words, this.#word, ~this.#bit);
      Atomics.add(this.#words, WORKER_STIRS_WORD, 1);
    }
    this.#doorbell.ring();
  }
}

/** The worker's side of the bitmap. A worker has one instance for each of its WALs. */
export class WakeupBitmap {
  readonly #words: Int32Array;
  /** The bits of this instance's groups, which are all in the words before `#end`. */
  readonly #own = new Int32Array(WORDS);
  #end = 0;
  #wakeups: number;

  constructor(block: SharedArrayBuffer) {
    this.#words = new Int32Array(block);
    this.#wakeups = Atomics.load(this.#words, WORKER_STIRS_WORD);
  }

  /** Starts to listen for a group. The caller must then read its lanes. */
  add(group: GroupId): void {
    assert(group >= 0 && group < GROUPS_MAX, 'the group must be inside the wake-up bitmap');
    const bit = 1 << (group & 31);
    this.#own[group >> 5] = this.#own[group >> 5] | bit;
    this.#end = Math.max(this.#end, (group >> 5) + 1);
    Atomics.or(this.#words, WORKER_QUIET_WORD + (group >> 5), bit);
  }

  /** Calls `onWoken` for each group for which a client has rung. The caller must then read its lanes. */
  poll(onWoken: (group: GroupId) => void): void {
    const wakeups = Atomics.load(this.#words, WORKER_STIRS_WORD);
    if (wakeups === this.#wakeups) return;
    this.#wakeups = wakeups;
    this.scan(onWoken);
  }

  /** Like `poll`, but also finds the ring of a thread that was terminated before it could count. */
  scan(onWoken: (group: GroupId) => void): void {
    for (let word = 0; word < this.#end; word++) {
      let bits = this.#own[word] & ~Atomics.load(this.#words, WORKER_QUIET_WORD + word);
      if (bits !== 0) Atomics.or(this.#words, WORKER_QUIET_WORD + word, bits);
      for (; bits !== 0; bits &= bits - 1) onWoken((word << 5) + 31 - Math.clz32(bits & -bits));
    }
  }
}
