/**
 * The wait queue of locks and elections. Each caller puts a ticket, a key with a time to live, and proceeds when no
 * earlier ticket excludes it. Tickets are ordered by revision, which is also the fencing token. The ticket of a process
 * that stops renewing expires, and the queue moves on.
 *
 *   ann 17  exclusive ◀ holds          bob 23  shared ◀ waits for ann          eve 29  shared ◀ waits for ann only
 *
 * All waiters of one handle share one copy of the queue, kept current by one watch. A hand-over therefore costs the same
 * however many of them wait.
 */

import { json, jsonText } from '../../api/codecs/codecs.ts';
import { limitsOf, onAbort, waitWithin } from '../../api/deadline.ts';
import { SynodError } from '../../base/errors.ts';
import { type Item, item } from '../../wire/kv/encode.ts';
import { ITEM_PUT } from '../../wire/kv/layout.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import { KeepAlive } from '../keep-alive.ts';
import type { KvCalls } from '../kv-calls.ts';
import { itemOf } from '../operations.ts';
import { retry } from '../retrying.ts';
import type { HoldOptions } from '../types.ts';
import { aborted, currentRevision, isHistoryLost, type RecipeStore, ttlOf, withDeadline } from './namespace.ts';

export interface QueueTicket {
  mode: 'exclusive' | 'shared';
  /** The value that an election's leader publishes. */
  value?: string;
}

export interface WaitOptions extends Partial<HoldOptions> {
  ifAvailable?: boolean;
}

const LEAVE_MS = 250;
const SHARED_TICKET = json.encode({ mode: 'shared' });
const NO_TICKET = new Uint8Array();

interface Waiter {
  resolve(isGranted: boolean): void;
  reject(error: unknown): void;
}

/**
 * A local copy of the wait queue of one lock or election, kept current by a watch. All waiters that use the same
 * cluster, node or client object share the copy, and it is dropped when the last of them leaves.
 */
class TicketMirror {
  static readonly #all = new WeakMap<KvCalls, Map<string, TicketMirror>>();
  readonly #recipe: RecipeStore<QueueTicket>;
  readonly #forget: () => void;
  readonly #stop = new AbortController();
  readonly #waiters = new Map<string, Waiter>();
  /** Maps the key of each ticket (an entry in the wait queue) to its lock mode, in order of arrival. */
  #tickets = new Map<string, QueueTicket['mode']>();

  private constructor(recipe: RecipeStore<QueueTicket>, forget: () => void) {
    this.#recipe = recipe;
    this.#forget = forget;
    this.#follow().catch((error) => {
      for (const waiter of this.#waiters.values()) waiter.reject(error);
    });
  }

  static of(recipe: RecipeStore<QueueTicket>): TicketMirror {
    const mirrors = TicketMirror.#all.get(recipe.calls) ?? new Map<string, TicketMirror>();
    TicketMirror.#all.set(recipe.calls, mirrors);
    const id = `${recipe.kind}\0${recipe.name}`;
    const mirror = mirrors.get(id) ?? new TicketMirror(recipe, () => mirrors.delete(id));
    mirrors.set(id, mirror);
    return mirror;
  }

  /**
   * Resolves with true once no earlier entry in the wait queue blocks the entry with this `key`. Resolves with false if
   * one of `signals` is aborted first.
   */
  async wait(key: string, signals: readonly AbortSignal[]): Promise<boolean> {
    const giveUp = (): void => this.#waiters.get(key)?.resolve(false);
    const cancels = signals.map((signal) => onAbort(signal, giveUp));
    try {
      return await new Promise<boolean>((resolve, reject) => {
        this.#waiters.set(key, { resolve, reject });
        if (signals.some((signal) => signal.aborted)) giveUp();
        this.#grant();
      });
    } finally {
      for (const cancel of cancels) cancel();
      this.#waiters.delete(key);
      if (this.#waiters.size === 0) {
        this.#forget();
        this.#stop.abort('no waiters');
      }
    }
  }

  #grant(): void {
    let isFirst = true;
    for (const [key, mode] of this.#tickets) {
      if (isFirst || mode === 'shared') this.#waiters.get(key)?.resolve(true);
      if (mode !== 'shared') return;
      isFirst = false;
    }
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        const after = await retry(this.#recipe.calls, () => this.#load(), { signal });
        for await (const change of this.#recipe.store.watch('', { after, signal })) {
          if (change.type === 'put') this.#tickets.set(change.key, change.value.mode);
          else this.#tickets.delete(change.key);
          this.#grant();
        }
      } catch (error) {
        if (!isHistoryLost(error)) throw error;
      }
    }
  }

  /**
   * Loads the wait queue's entries (tickets) up to the shard's current revision, and returns that revision. Newer
   * tickets are left for the watch to deliver in order, because a listing of several pages could include a new ticket
   * but miss the one written just before it.
   */
  async #load(): Promise<number> {
    const after = await currentRevision(this.#recipe);
    const entries = (await this.#recipe.store.list('').toArray()).filter(({ revision }) => revision <= after);
    this.#tickets = new Map(entries.sort((a, b) => a.revision - b.revision).map(({ key, value }) => [key, value.mode]));
    this.#grant();
    return after;
  }
}

/**
 * Joins the wait queue, and resolves with the held lock once it is granted. With `ifAvailable`, resolves with undefined
 * instead of waiting.
 */
export function enter(
  recipe: RecipeStore<QueueTicket>,
  ticket: QueueTicket,
  options: WaitOptions,
): Promise<KeepAlive | undefined> {
  const ttlMs = ttlOf(options);
  const join = async (signal: AbortSignal | undefined): Promise<KeepAlive | undefined> => {
    for (;;) {
      if (signal?.aborted) throw aborted(signal);
      const key = crypto.randomUUID();
      const checks = [isFreeFor(recipe, ticket)];
      const condition = { checks, isRequired: options.ifAvailable === true };
      const { hold, isMet } = await putHeldKey(recipe, { key, value: ticket }, { ttlMs, signal }, condition);
      if (hold === undefined || (isMet && hold.isFresh)) return hold;
      let isGranted = false;
      try {
        const signals = signal === undefined ? [hold.signal] : [hold.signal, signal];
        const confirm = () => hold.confirm(() => signal && { signal });
        // A ticket that has waited behind other calls would count as lost at the next timer, although it has just begun.
        const isFirst = isMet || ((await confirm()) && (await TicketMirror.of(recipe).wait(key, signals)));
        isGranted = isFirst && (await confirm());
      } catch (error) {
        throw signal?.aborted && error instanceof SynodError ? aborted(signal) : error;
      } finally {
        if (!isGranted) await leave(hold);
      }
      // Otherwise the ticket has expired, for example during a long pause, and the waiter joins the queue again.
      if (isGranted) return hold;
    }
  };
  const { timeout, ifAvailable } = options;
  const mayWait = ifAvailable !== true || typeof timeout === 'number';
  return withDeadline(recipe.calls, options, (signal) =>
    mayWait ? retry(recipe.calls, () => join(signal), { signal, timeout }) : join(signal),
  );
}

/** Deletes a ticket. A caller whose timeout has passed does not wait long for that, as it would during an outage. */
export async function leave(hold: KeepAlive): Promise<void> {
  await waitWithin(hold.release(), limitsOf(undefined, LEAVE_MS)).catch(() => {});
}

/**
 * Returns a transaction check that passes if no entry in the wait queue conflicts with the given lock mode. For a
 * shared lock, it checks that all entries are shared. For an exclusive lock, it checks that all entries have an empty
 * value; no real entry does, so this passes only if the queue is empty.
 */
function isFreeFor({ handle }: RecipeStore<QueueTicket>, { mode }: QueueTicket): Item {
  return item.uniform(handle.keys.encode(''), mode === 'shared' ? SHARED_TICKET : NO_TICKET);
}

/**
 * Writes a key that exists for as long as this process renews it. `isMet` reports whether `checks` passed. If they fail
 * and `isRequired` is true, the key is not written.
 */
export async function putHeldKey(
  { calls, handle, name }: Pick<RecipeStore<unknown>, 'calls' | 'handle' | 'name'>,
  entry: { key: string; value: unknown },
  { ttlMs, signal }: { ttlMs: number; signal: AbortSignal | undefined },
  { checks = [], isRequired = false }: { checks?: Item[]; isRequired?: boolean } = {},
): Promise<{ hold: KeepAlive | undefined; isMet: boolean }> {
  const key = handle.keys.encode(entry.key);
  const since = performance.now();
  try {
    const operations = [itemOf(ITEM_PUT, key, jsonText(entry.value), 0, ttlMs)];
    const others = isRequired || checks.length === 0 ? [] : operations;
    const { status, revision } = await calls.atomic(name, { checks, operations, others }, signal && { signal });
    const isMet = status === KV_OK;
    if (isRequired && !isMet) return { hold: undefined, isMet };
    return { hold: new KeepAlive(calls, name, { route: name, key, revision }, ttlMs, since), isMet };
  } catch (error) {
    // The put may have been applied despite the error. Delete the key, so that other waiters need not wait for it to
    // expire.
    calls.atomic(name, { operations: [item.delete(key)] }).catch(() => {});
    throw signal?.aborted && error instanceof SynodError ? aborted(signal) : error;
  }
}
