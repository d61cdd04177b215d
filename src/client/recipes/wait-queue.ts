/**
 * Waiting in line: who comes puts a key with a time to live, and has what it waits for when no key stands before it that excludes it. The order is that of
 * revisions, so the revision is the token: higher for each holder. A holder or waiter that falls silent loses its key, and the line moves on.
 *
 *   ann 17  exclusive ◀ holds          bob 23  shared ◀ waits for ann          eve 29  shared ◀ waits for ann, not for bob
 */

import { json } from '../../api/codecs.ts';
import { item } from '../../machine/kv/protocol/encode.ts';
import { KeepAlive } from '../store/keep-alive.ts';
import type { HoldOptions, Store } from '../store/types.ts';
import { aborted, type RecipeStore, ttlOf } from './namespace.ts';

export interface QueueTicket {
  mode: 'exclusive' | 'shared';
  /** What the others are told. */
  value?: string;
}

export interface LineOptions extends Partial<HoldOptions> {
  /** Leaves at once where somebody stands before. */
  ifAvailable?: boolean;
}

/** Resolves with what is held then; undefined where it is not available. */
export async function enter(
  line: RecipeStore<QueueTicket>,
  name: string,
  place: QueueTicket,
  options: LineOptions,
): Promise<KeepAlive | undefined> {
  const { signal, ifAvailable = false } = options;
  const ttlMs = ttlOf(options);
  for (;;) {
    if (signal?.aborted) throw aborted(signal);
    const hold = await putHeldKey(line, name, { key: crypto.randomUUID(), value: place }, { ttlMs, signal });
    try {
      if (await comesUp(line.store, hold, place, ifAvailable, signal)) return hold;
    } catch (error) {
      await hold.release();
      throw error;
    }
    // It lost its place, as after a long pause: it stands behind again.
    if (hold.signal.aborted) continue;
    await hold.release();
    return undefined;
  }
}

/** Puts a key that is there for as long as this process holds it. */
export async function putHeldKey(
  { calls, handle }: Pick<RecipeStore<unknown>, 'calls' | 'handle'>,
  name: string,
  place: { key: string; value: unknown },
  { ttlMs, signal }: { ttlMs: number; signal: AbortSignal | undefined },
): Promise<KeepAlive> {
  const key = handle.keys.encode(place.key);
  const since = performance.now();
  try {
    const operations = [item.put(key, json.encode(place.value), ttlMs)];
    const { revision } = await calls.atomic(name, { operations }, signal === undefined ? undefined : { signal });
    return new KeepAlive(calls, name, { route: name, key, revision }, ttlMs, since);
  } catch (error) {
    // It may stand there all the same: then nobody waits for it longer than this takes, or than its time.
    calls.atomic(name, { operations: [item.delete(key)] }).catch(() => {});
    throw signal?.aborted ? aborted(signal) : error;
  }
}

/** False where it is not available, or its place was lost. */
async function comesUp(
  line: Store<{ [key: string]: QueueTicket }>,
  hold: KeepAlive,
  { mode }: QueueTicket,
  ifAvailable: boolean,
  signal: AbortSignal | undefined,
): Promise<boolean> {
  const isOver = AbortSignal.any([hold.signal, ...(signal === undefined ? [] : [signal])]);
  // From its own revision on nobody's leaving is missed.
  await using changes = line.watch('', { after: hold.token, signal: isOver });
  const before = new Set<string>();
  for await (const { key, value, revision } of line.list(''))
    if (revision < hold.token && (mode === 'exclusive' || value.mode === 'exclusive')) before.add(key);
  if (before.size === 0) return !hold.signal.aborted;
  if (ifAvailable) return false;
  for await (const { type, key } of changes) {
    if (type === 'delete') before.delete(key);
    if (before.size === 0) return !hold.signal.aborted;
  }
  if (signal?.aborted) throw aborted(signal);
  return false;
}
