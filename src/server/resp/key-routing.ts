/**
 * Finds the shard of a Redis key, which is given as bytes. The result is the same shard that Synod's own client chooses
 * for that key with the option `keys: 'bytes'`.
 */
import { isUtf8 } from 'node:buffer';
import { hashOfAsciiKey, type Routing, shardOf } from '../../api/routing.ts';
import { byteKeys, routeOfStoredKey } from '../../store/keyspace.ts';
import { isMachineKey } from '../../store/machine-values.ts';
import { reject } from './replies.ts';

export const CROSS_SHARD =
  "CROSSSLOT Keys in request don't hash to the same slot. Use database 1 (end the URL with /1), whose keys are all in one shard, or give the keys a common {tag}";

export const MACHINE_KEY =
  "ERR keys that begin with '{' hold the values of the cluster's machine. Use database 1 (end the URL with /1), or put a prefix before the brace";

const BYTE_KEYS = byteKeys('');
const REPLACEMENT_CHARACTER = '\ufffd';

/**
 * Returns the shard of the key in `bytes[from, to)`, whose length the caller must have checked. Every key of a command
 * passes through here, so this also refuses those of the machine.
 */
export function shardOfBytes(bytes: Buffer, from: number, to: number, routing: Routing): number {
  if (isMachineKey(bytes, from, routing)) reject(MACHINE_KEY);
  if (routing.shards === 1) return 0;
  const hash = hashOfAsciiKey(bytes, from, to, routing.byTag);
  if (hash >= 0) return (hash >>> 0) % (routing.shards >>> 0);
  const text = bytes.toString('utf8', from, to);
  const isText = !text.includes(REPLACEMENT_CHARACTER) || isUtf8(bytes.subarray(from, to));
  return shardOf(isText ? text : BYTE_KEYS.route(bytes.subarray(from, to)), routing);
}

/** Like `shardOfBytes`, but also for the hidden keys of the databases above 0. */
export function shardOfStored(key: Buffer, routing: Routing): number {
  return key[0] === 0xff ? shardOf(routeOfStoredKey(key), routing) : shardOfBytes(key, 0, key.length, routing);
}
