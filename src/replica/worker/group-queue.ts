/**
 * Collects the groups of a WAL that need a visit. Each is listed once, and always in the order of the ids, so that
 * groups can take turns. A group that is added during a visit waits for the next `take`.
 * @hot
 */
import type { GroupId } from '../../base/types.ts';

export class GroupQueue<Group extends { readonly groupId: GroupId }> {
  /** The first `count` entries are the groups that the last `take` found. */
  readonly taken: Group[];
  count = 0;
  readonly #byId: Group[] = [];
  readonly #bits: Int32Array;

  /** All groups start in the queue. */
  constructor(groups: readonly Group[]) {
    this.taken = groups.slice();
    for (let i = 0; i < groups.length; i++) this.#byId[groups[i].groupId] = groups[i];
    this.#bits = new Int32Array((this.#byId.length + 31) >> 5);
    for (let i = 0; i < groups.length; i++) this.add(groups[i].groupId);
  }

  add(id: GroupId): void {
    this.#bits[id >> 5] |= 1 << (id & 31);
  }

  has(id: GroupId): boolean {
    return (this.#bits[id >> 5] & (1 << (id & 31))) !== 0;
  }

  /** Moves the waiting groups to `taken`. */
  take(): void {
    const words = this.#bits;
    let count = 0;
    for (let word = 0; word < words.length; word++) {
      for (let bits = words[word]; bits !== 0; bits &= bits - 1)
        this.taken[count++] = this.#byId[(word << 5) + 31 - Math.clz32(bits & -bits)];
      words[word] = 0;
    }
    this.count = count;
  }
}
