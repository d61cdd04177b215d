/**
 * Finds the shard of a Redis key, which is given as bytes. The result is the same shard that Synod's own client chooses
 * for that key with the option `keys: 'bytes'`.
 */
import { isUtf8 } from 'node:buffer';
import { type Routing, shardOf } from '../../api/routing.ts';
import { byteKeys, routeOfStoredKey } from '../../client/store/keyspace.ts';

export const CROSS_SHARD =
  "CROSSSLOT Keys in request don't hash to the same slot. Use database 1 (end the URL with /1), whose keys are all in one shard, or give the keys a common {tag}";

const BYTE_KEYS = byteKeys('');
const REPLACEMENT_CHARACTER = '\ufffd';

/** Returns the shard of the key in `bytes[from, to)`. The caller must have checked the key's length. */
export function shardOfBytes(bytes: Buffer, from: number, to: number, routing: Routing): number {
  if (routing.shards === 1) return 0;
  const text = bytes.toString('utf8', from, to);
  const isText = !text.includes(REPLACEMENT_CHARACTER) || isUtf8(bytes.subarray(from, to));
  return shardOf(isText ? text : BYTE_KEYS.route(bytes.subarray(from, to)), routing);
}

/** Like `shardOfBytes`, but also for the hidden keys of the databases above 0. */
export function shardOfStored(key: Buffer, routing: Routing): number {
  return key[0] === 0xff ? shardOf(routeOfStoredKey(key), routing) : shardOfBytes(key, 0, key.length, routing);
}
