/**
 * The keys of one shard, stored back to back in one array. The load picks them by index and copies their bytes, so a
 * command creates no string. Key n is `key-` followed by n in twelve digits.
 */
import { assert } from '../../base/assert.ts';

/** The length of every key in bytes. It is a multiple of 4, so that keys can be copied as 32-bit words. */
export const KEY_BYTES = 16;

export interface KeyTable {
  shard: number;
  count: number;
  /** Key i is bytes[i * KEY_BYTES, (i + 1) * KEY_BYTES). */
  bytes: Uint8Array;
  /** A 32-bit view of the same memory as `bytes`. */
  words: Int32Array;
  /** The first key of the table. Callers pass it to `cluster.lane(key)` to select this shard. */
  first: string;
}

export function keyName(number: number): string {
  return `key-${String(number).padStart(KEY_BYTES - 4, '0')}`;
}

/**
 * Generates `keys` keys, divided evenly among the shards. Key names are tried in numeric order, and each goes to the
 * shard that `shardOf` returns unless that shard already has its share.
 */
export function makeKeyTables(keys: number, shards: number, shardOf: (key: string) => number): KeyTable[] {
  assert(keys >= shards, 'there must be at least one key per shard');
  const encoder = new TextEncoder();
  const tables: KeyTable[] = [];
  for (let shard = 0; shard < shards; shard++) {
    const share = Math.floor(keys / shards) + (shard < keys % shards ? 1 : 0);
    const bytes = new Uint8Array(share * KEY_BYTES);
    tables.push({ shard, count: 0, bytes, words: new Int32Array(bytes.buffer), first: '' });
  }
  let missing = keys;
  for (let number = 0; missing > 0; number++) {
    const key = keyName(number);
    const table = tables[shardOf(key)] as KeyTable;
    if (table.count * KEY_BYTES === table.bytes.length) continue;
    if (table.count === 0) table.first = key;
    encoder.encodeInto(key, table.bytes.subarray(table.count * KEY_BYTES));
    table.count += 1;
    missing -= 1;
  }
  return tables;
}
