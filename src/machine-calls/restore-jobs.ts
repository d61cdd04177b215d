/** What the caller of a restore asks all shards about their queues (wire/kv/job-owners). */

import { setTimeout as sleep } from 'node:timers/promises';
import { BYTES_RECEIVER, callQuery, senderOf } from '../api/calls.ts';
import { keysOfShards } from '../api/routing.ts';
import { encodeUtf8 } from '../base/utf8.ts';
import { type KvCalls, rejectedAsMalformed } from '../store/kv-calls.ts';
import { onEveryShard } from '../store/rerouting.ts';
import { abortedIf, retry } from '../store/retrying.ts';
import { type RangeEntry, readRange } from '../wire/kv/decode.ts';
import { encodeRange } from '../wire/kv/encode.ts';
import { OP_UNOWNED_JOBS } from '../wire/kv/job-owners.ts';
import { RANGE_KEYS, RANGE_REVERSE } from '../wire/kv/layout.ts';
import { DONE, encodeOperation, OPERATION_BYTES } from '../wire/kv/message-commands.ts';
import { messageKey, numberOfKey, readNumbers } from '../wire/kv/message-format.ts';
import { afterPrefix, partitionKey } from '../wire/kv/partition-format.ts';
import { RESERVED_PURGE } from '../wire/kv/reserved-kinds.ts';

const POLL_MS = 10;

/**
 * Waits until every shard has purged the partition's jobs, and has those of the backup. The partition must be unpacked.
 * Resolves with the number of the machine's jobs that have no owner. Only each look has a timeout.
 */
export async function settleJobs(calls: KvCalls, tag: string, signal: AbortSignal | undefined): Promise<number> {
  const options = signal && { signal };
  const limits = { signal: abortedIf(() => signal?.aborted === true || calls.host.closeSignal?.aborted === true) };
  const lastIn = async (route: string, from: Uint8Array, to: Uint8Array): Promise<RangeEntry | undefined> => {
    const encode = (): Uint8Array => encodeRange(from, to, 1, RANGE_KEYS | RANGE_REVERSE);
    const decode = (bytes: Uint8Array, at: number, length: number) =>
      readRange(new Uint8Array(bytes.subarray(at, at + length)));
    return (await retry(calls, () => calls.query(route, encode, decode, options), limits)).entries[0];
  };
  const untilEmpty = async (route: string, from: Uint8Array, to: Uint8Array): Promise<void> => {
    while ((await lastIn(route, from, to)) !== undefined) await sleep(POLL_MS);
  };
  const countUnowned = async (route: string): Promise<number> => {
    for (let count = 0, first: Uint8Array = new Uint8Array(0); ;) {
      const query = encodeOperation(OP_UNOWNED_JOBS, [], first);
      const reply = await retry(
        calls,
        () => callQuery(senderOf(calls.host), route, query, BYTES_RECEIVER, options),
        limits,
      );
      if (reply[0] !== DONE) throw rejectedAsMalformed();
      count += readNumbers(reply, 1, OPERATION_BYTES)[0];
      first = reply.subarray(OPERATION_BYTES + Float64Array.BYTES_PER_ELEMENT);
      if (first.length === 0) return count;
    }
  };
  const purges = partitionKey(RESERVED_PURGE, encodeUtf8(tag));
  const settleShard = async (route: string, shard: number): Promise<number> => {
    // The restore's messages are among those that are in the channel now.
    const channel = messageKey(shard, 0);
    const last = await lastIn(tag, channel, messageKey(shard + 1, 0));
    if (last !== undefined) await untilEmpty(tag, channel, messageKey(shard, numberOfKey(last.key) + 1));
    await untilEmpty(route, purges, afterPrefix(purges));
    return countUnowned(route);
  };
  const counts = await onEveryShard(calls, (routing) => Promise.all(keysOfShards(routing).map(settleShard)), options);
  return counts.reduce((sum, count) => sum + count);
}
