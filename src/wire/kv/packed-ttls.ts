/** Collects and writes the TTLs at the end of a PUTS command (machine/kv/puts). A pack of plain puts has an empty list. */
import { highWord } from '../../base/bits.ts';
import { PUTS_TTL_BYTES } from './layout.ts';

/** Notes the TTL of the put with this index, which must be the last so far. A `ttlMs` of 0 means none. */
export function addTtl(ttls: number[], index: number, ttlMs: number): void {
  if (ttlMs === 0) return;
  while (ttls.length < index) ttls.push(0);
  ttls.push(ttlMs);
}

/** Writes the TTLs of `count` puts at `from`, unless the list is empty, and returns their end. */
export function writeTtls(output: DataView, from: number, ttls: readonly number[], count: number): number {
  let at = from;
  for (let i = 0; ttls.length > 0 && i < count; i++, at += PUTS_TTL_BYTES) {
    const ttlMs = i < ttls.length ? ttls[i] : 0;
    output.setInt32(at, ttlMs, true);
    output.setInt32(at + 4, highWord(ttlMs), true);
  }
  return at;
}
