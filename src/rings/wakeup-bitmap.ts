/**
 * A bitmap of the idle groups whose lanes a worker does not poll. A client checks the bit after it publishes, and wakes
 * the group if the bit is set. For an active group that costs one load.
 *
 *   worker                                client
 *   set the bit                           publish in the lane
 *   check the group's lanes again         bit set? clear it, count, ring the doorbell
 *
 * As with a doorbell, both first steps are sequentially consistent, so at least one side sees the other's.
 * @hot
 */
import { assert } from '../base/assert.ts';
import { GROUPS_MAX } from '../base/limits.ts';
import type { GroupId } from '../base/types.ts';
import type { Doorbell } from './doorbell.ts';
import { WORKER_QUIET_WORD, WORKER_STIRS_WORD } from './layout.ts';

const WORDS = GROUPS_MAX / 32;

/** Lets a client wake a worker thread and make it poll one particular group, which may have gone idle. */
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

/** The worker's side of the bitmap of idle groups. A worker has one instance for each of its WALs. */
export class WakeupBitmap {
  readonly #words: Int32Array;
  /**
   * The bits of the shared bitmap that this instance has set to mark its groups as idle. If such a bit is clear in the
   * shared bitmap, a client has woken the group.
   */
  readonly #own = new Int32Array(WORDS);
  #wakeups: number;

  constructor(block: SharedArrayBuffer) {
    this.#words = new Int32Array(block);
    this.#wakeups = Atomics.load(this.#words, WORKER_STIRS_WORD);
  }

  /**
   * Marks a group as idle. The caller must then check the group's request queues once more, because a client may have
   * published just before the bit was set.
   */
  add(group: GroupId): void {
    assert(group >= 0 && group < GROUPS_MAX, 'the group must be inside the wake-up bitmap');
    const bit = 1 << (group & 31);
    this.#own[group >> 5] = this.#own[group >> 5] | bit;
    Atomics.or(this.#words, WORKER_QUIET_WORD + (group >> 5), bit);
  }

  delete(group: GroupId): void {
    assert(group >= 0 && group < GROUPS_MAX, 'the group must be inside the wake-up bitmap');
    const bit = 1 << (group & 31);
    this.#own[group >> 5] = this.#own[group >> 5] & ~bit;
    Atomics.and(this.#words, WORKER_QUIET_WORD + (group >> 5), ~bit);
  }

  /** Calls `onWoken` for each idle group that a client has woken. */
  poll(onWoken: (group: GroupId) => void): void {
    const wakeups = Atomics.load(this.#words, WORKER_STIRS_WORD);
    if (wakeups === this.#wakeups) return;
    this.#wakeups = wakeups;
    for (let word = 0; word < WORDS; word++) {
      let wokenBits = this.#own[word] & ~Atomics.load(this.#words, WORKER_QUIET_WORD + word);
      for (let bit = 0; wokenBits !== 0; bit++, wokenBits >>>= 1) if ((wokenBits & 1) === 1) onWoken((word << 5) + bit);
    }
  }
}
