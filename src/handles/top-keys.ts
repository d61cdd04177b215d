/**
 * `topKeys` of a handle. Every replica applies every write, so the local ones count the writes of the whole cluster. Many
 * reads never reach a worker, so the handle counts its own.
 *
 *   start in each shard ─▶ wait ─▶ stop in each shard ─▶ scan one shard after another
 */
import { randomInt } from 'node:crypto';
import { setTimeout as delay } from 'node:timers/promises';
import { BYTES_RECEIVER, callQuery, type Sender } from '../api/calls.ts';
import { abortedUnsent, limitsOf, optionsWithin } from '../api/deadline.ts';
import { keysOfShards, type Routing } from '../api/routing.ts';
import { busiestOf, checkedLimit, MEASURED_MS, type TopKeys, type TopKeysOptions } from '../api/top-keys.ts';
import { SynodError } from '../base/errors.ts';
import { readUtf8 } from '../base/utf8.ts';
import type { Dispatcher } from '../coordinator/calls/dispatcher.ts';
import { resolveTimeout, validateCallOptions } from '../coordinator/calls/validate.ts';
import { type ByteHost, KvCalls } from '../store/kv-calls.ts';
import { onEveryShard } from '../store/rerouting.ts';
import { CallTally } from '../wire/kv/call-tally.ts';
import { nameOfOwner } from '../wire/kv/key-owners.ts';
import {
  encodeUsageQuery,
  type Measured,
  type OwnerSize,
  type Scanned,
  type UsageQuery,
} from '../wire/kv/usage-protocol.ts';

type Ask = <Answer>(shard: number, query: UsageQuery) => Promise<Answer>;

/** `dispatcher` returns the handle's current one, which resharding replaces. */
export async function topKeys(
  handle: ByteHost & Sender,
  dispatcher: () => Dispatcher,
  options: TopKeysOptions | undefined,
): Promise<TopKeys> {
  const limit = checkedLimit(options);
  const invalid = options && validateCallOptions(options);
  if (invalid) throw invalid;
  const limits = limitsOf(options, resolveTimeout(handle.timeoutMs ?? 0));
  limits.deadline += MEASURED_MS;
  const list = async (routing: Routing): Promise<TopKeys> => {
    const keys = keysOfShards(routing);
    const ask: Ask = async (shard, query) => {
      if (performance.now() > limits.deadline)
        throw new SynodError('ERR_SYNOD_TIMEOUT', 'The keys could not be scanned in time. Pass a longer timeout.');
      // These reads need no leader, so they also work while the cluster is in trouble.
      const rest = { ...optionsWithin(limits), consistency: 'stale' } as const;
      return JSON.parse(readUtf8(await callQuery(handle, keys[shard], encodeUsageQuery(query), BYTES_RECEIVER, rest)));
    };
    const busiest = busiestOf(await measure(ask, routing, dispatcher(), limits.signal), limit);
    let largest: TopKeys['largest'] = [];
    // One step at a time delays the shards' commands least.
    for (let shard = 0; shard < routing.shards; shard++) {
      const sizes = await scan(ask, shard, routing, limit);
      largest.push(...sizes.map(([owner, bytes, values]) => ({ ...nameOfOwner(owner), shard, bytes, values })));
      largest = largest.sort((one, other) => other.bytes - one.bytes).slice(0, limit);
    }
    return { busiest, largest };
  };
  return onEveryShard(KvCalls.of(handle), list, optionsWithin(limits));
}

async function measure(ask: Ask, form: Routing, calls: Dispatcher, signal?: AbortSignal): Promise<TopKeys['busiest']> {
  const id = randomInt(2 ** 32);
  const shards = Array.from({ length: form.shards }, (_, shard) => shard);
  await Promise.all(shards.map((shard) => ask(shard, { step: 'start', id, form })));
  const reads = shards.map(() => new CallTally(form));
  const startMs = performance.now();
  calls.readTallies.add(reads);
  try {
    await delay(MEASURED_MS, undefined, { signal });
  } catch {
    throw abortedUnsent();
  } finally {
    calls.readTallies.delete(reads);
  }
  const readMs = performance.now() - startMs;
  const writes = await Promise.all(shards.map((shard) => ask<Measured>(shard, { step: 'stop', id, form })));
  return writes.flatMap((measured, shard) => {
    if (measured === null)
      throw new SynodError('ERR_SYNOD_TIMEOUT', `The measurement of shard ${shard} was interrupted. Try again.`);
    const written = new Map(measured.counts);
    const read = reads[shard].counts;
    return [...new Set([...written.keys(), ...read.keys()])].map((owner) => ({
      ...nameOfOwner(owner),
      shard,
      writesPerSecond: perSecond(written.get(owner), measured.elapsedMs),
      readsPerSecond: perSecond(read.get(owner), readMs),
    }));
  });
}

const perSecond = (calls = 0, ms: number): number => Math.ceil((1000 * calls) / ms);

/** Returns a shard's largest owners. */
async function scan(ask: Ask, shard: number, form: Routing, limit: number): Promise<OwnerSize[]> {
  let kept: OwnerSize[] = [];
  for (let from: string | null = ''; from !== null;) {
    const step: Scanned = await ask(shard, { step: 'scan', from, limit, form });
    const sums = new Map(kept.map((size) => [size[0], size]));
    for (const [owner, bytes, values] of step.sizes) {
      const [, bytesBefore = 0, valuesBefore = 0] = sums.get(owner) ?? [];
      sums.set(owner, [owner, bytesBefore + bytes, valuesBefore + values]);
    }
    // The last owner may continue in the next step.
    const last = step.sizes.at(-1)?.[0];
    kept = [...sums.values()]
      .sort((one, other) => other[1] - one[1])
      .filter(([owner], at) => at < limit || owner === last);
    from = step.next;
  }
  return kept;
}
