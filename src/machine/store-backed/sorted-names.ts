/** A set of names in the order of their UTF-8 bytes. It is kept in chunks, so that a change moves only a few names. */

import { compareNames } from '../../base/utf8.ts';

const CHUNK_LENGTH_MAX = 256;

/** Returns the number of leading items for which `isBelow` holds. It must hold for none of the others. */
function countBelow<Item>(items: readonly Item[], isBelow: (item: Item) => boolean): number {
  let low = 0;
  for (let high = items.length; low < high;) {
    const middle = (low + high) >> 1;
    if (isBelow(items[middle])) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class SortedNames {
  /** No chunk is empty, unless it is the only one. */
  readonly #chunks: string[][] = [[]];

  /** Returns the position of the first name for which `isBelow` is false, or the position after the last name. */
  #seek(isBelow: (name: string) => boolean): [chunk: number, at: number] {
    const chunks = this.#chunks;
    const last = chunks[chunks.length - 1];
    const chunk = countBelow(chunks, (names) => names !== last && isBelow(names[names.length - 1]));
    return [chunk, countBelow(chunks[chunk], isBelow)];
  }

  /** Adds or removes a name. */
  set(name: string, isPresent: boolean): void {
    const chunks = this.#chunks;
    const [chunk, at] = this.#seek((other) => compareNames(other, name) < 0);
    const names = chunks[chunk];
    if ((names[at] === name) === isPresent) return;
    if (isPresent) names.splice(at, 0, name);
    else names.splice(at, 1);
    if (names.length > CHUNK_LENGTH_MAX) chunks.splice(chunk + 1, 0, names.splice(CHUNK_LENGTH_MAX / 2));
    else if (names.length === 0 && chunks.length > 1) chunks.splice(chunk, 1);
  }

  /** Returns up to `limit` names that begin with `prefix` and follow `after`, in ascending or descending order. */
  list(prefix: string, after: string | undefined, reverse: boolean, limit: number): string[] {
    const chunks = this.#chunks;
    let [chunk, at] = this.#seek((name) => {
      if (!reverse) return compareNames(name, prefix) < 0 || (after !== undefined && compareNames(name, after) <= 0);
      if (after !== undefined && compareNames(name, after) >= 0) return false;
      return compareNames(name, prefix) < 0 || name.startsWith(prefix);
    });
    const found: string[] = [];
    while (found.length < limit) {
      if (reverse && at === 0 && chunk > 0) at = chunks[--chunk].length;
      if (!reverse && at === chunks[chunk].length && chunk + 1 < chunks.length) [chunk, at] = [chunk + 1, 0];
      const name = chunks[chunk][reverse ? --at : at++] as string | undefined;
      if (name === undefined || !name.startsWith(prefix)) break;
      found.push(name);
    }
    return found;
  }
}
