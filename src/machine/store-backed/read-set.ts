/** Collects what the query of a subscription reads, and adds it to the reply (api/subscription-protocol). */
import { writeLength } from '../../api/atomic-protocol.ts';
import type { Reply } from '../../api/state-machine.ts';
import { type Dependencies, FOLLOWED, FOLLOWED_HEADER_BYTES } from '../../api/subscription-protocol.ts';
import { encodeUtf8 } from '../../base/utf8.ts';

/** A subscription whose query reads more routing keys follows the whole shard. */
export const FOLLOWED_KEYS_MAX = 1000;
const WHOLE_SHARD = encodeUtf8(JSON.stringify([[], ['']] satisfies Dependencies));

export class ReadSet {
  readonly #keys = new Set<string>();
  readonly #prefixes = new Set<string>();

  addKey(key: string): void {
    if (this.#keys.size < FOLLOWED_KEYS_MAX) this.#keys.add(key);
    else if (!this.#keys.has(key)) this.addPrefix('');
  }

  /** Adds all routing keys that begin with `prefix`. */
  addPrefix(prefix: string): void {
    this.#prefixes.add(prefix);
  }

  /** Wraps the query's reply. If the result does not fit, the reply's length exceeds its capacity. */
  appendTo(reply: Reply): void {
    if (this.#keys.size === 0 && this.#prefixes.size === 0) return;
    const { bytes, offset, length, capacity } = reply;
    const prefixes = [...this.#prefixes];
    const keys = [...this.#keys].filter((key) => !prefixes.some((prefix) => key.startsWith(prefix)));
    const exact = encodeUtf8(JSON.stringify([keys, prefixes] satisfies Dependencies));
    const end = FOLLOWED_HEADER_BYTES + length;
    const dependencies = end + exact.length <= capacity ? exact : WHOLE_SHARD;
    reply.length = end + dependencies.length;
    if (reply.length > capacity) return;
    bytes.copyWithin(offset + FOLLOWED_HEADER_BYTES, offset, offset + length);
    bytes[offset] = FOLLOWED;
    writeLength(bytes, offset + 1, length);
    bytes.set(dependencies, offset + end);
  }
}
