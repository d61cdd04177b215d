/**
 * A watch follows some keys in every shard that may hold them, each shard in its own order. It reads one page per shard
 * ahead of the loop, so memory is bounded and a slow loop slows the reads.
 *
 *   position in shard 0 ─▶ feeds ─▶ page ─┐
 *   position in shard 1 ─▶ feeds ─▶ page ─┴▶ the loop            cursor = all positions, advanced change by change
 *
 * With `initial`, the keys are listed first. The pages of that listing are read at different revisions, so a change is
 * skipped if the page with its key already reflects it.
 */

import { type Routing, shardOf } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import type { FilteredChange, HistoryAnswer, HistoryChange, RangeAnswer } from '../../machine/kv/protocol/decode.ts';
import { CHANGE_EXPIRY, CHANGE_PUT } from '../../machine/kv/protocol/layout.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import {
  BEGIN,
  ChangeFeeds,
  type ChangePoll,
  type FeedCursor,
  type Filter,
  filterOf,
  foreignRevision,
  type Listener,
  readCursor,
  withRetries,
  writeCursor,
} from './change-feed.ts';
import type { StoreContext } from './context.ts';
import { type AnyKey, contains, type KeyRange } from './keyspace.ts';
import { behindKey, routesOf } from './listing.ts';
import { decodeValue } from './operations.ts';
import { isRerouted } from './rerouting.ts';
import type { Keys, Watch, WatchOptions } from './types.ts';

export type Event =
  | { type: 'put'; key: AnyKey; value: unknown; revision: number }
  | { type: 'delete'; key: AnyKey; revision: number; isExpired: boolean }
  | { type: 'reset' }
  | { type: 'ready' };

/**
 * Describes one page of a watch's initial listing of existing keys. The page covered the keys up to `last`, and was
 * read at the shard revision `revision`.
 */
interface Listed {
  last: Uint8Array | undefined;
  revision: number;
}

/** A watch's state for one shard: its position in the shard's change history, and the prefetched page of changes. */
class Shard implements Listener {
  readonly number: number;
  readonly route: string;
  readonly #feeds: ChangeFeeds;
  readonly #onPage: (shard: Shard) => void;
  #poll: ChangePoll | undefined;
  place: FeedCursor = { after: 0, skip: 0 };
  listed: Listed[] = [];
  page: HistoryAnswer | undefined;
  /** The error of the last query for changes, if that query failed and so left `page` undefined. */
  error: unknown;

  constructor(number: number, route: string, feeds: ChangeFeeds, onPage: (shard: Shard) => void) {
    this.number = number;
    this.route = route;
    this.#feeds = feeds;
    this.#onPage = onPage;
  }

  ask(filter: Filter): void {
    this.page = undefined;
    this.#poll = this.#feeds.next(this.route, this.place, this, filter);
  }

  onPollResult(page: HistoryAnswer | undefined, error: unknown): void {
    this.#poll = undefined;
    this.page = page;
    this.error = error;
    this.#onPage(this);
  }

  leave(): void {
    this.#poll?.leave(this);
    this.#poll = undefined;
  }
}

/** A pending call of `next()`. */
interface PendingNext {
  resolve(result: IteratorResult<Event>): void;
  reject(error: unknown): void;
}

const OVER = { value: undefined, done: true } as const;

export class Watcher implements Watch<Event> {
  readonly #store: StoreContext;
  readonly #keys: Keys<AnyKey>;
  readonly #options: WatchOptions;
  readonly #ranges: readonly KeyRange[];
  readonly #filter: Filter;
  /** For a watch that starts at the current state: the query for each shard's current revision, by shard number. */
  readonly #positions = new Map<number, Promise<unknown>>();
  /**
   * Resolves with the shards once their starting positions are known. The positions are requested when the watch is
   * created, so that it delivers every write that the handle makes afterwards.
   */
  readonly #start: Promise<Shard[]>;
  #shards: Shard[] = [];
  /**
   * The key-to-shard mapping from which the watched shards were determined. It is kept to detect a change of the shard
   * count.
   */
  #routing: Routing | undefined;
  #placed: Shard[] | undefined;
  /**
   * The queries for the shards' current revisions. They are used only by a watch that was given no starting position
   * and delivers future changes.
   */
  #joins: ChangePoll[] = [];
  readonly #joining: Listener = {};
  /** True if the existing keys must be listed before changes are delivered. */
  #begins = false;
  #listing: AsyncGenerator<Event> | undefined;
  /**
   * `#shard` is the shard whose page of changes is being delivered, and `#at` is the index of the next change in that
   * page. `#waiting` holds the other shards whose pages have arrived.
   */
  #shard: Shard | undefined;
  #at = 0;
  readonly #waiting: Shard[] = [];
  #pending: PendingNext | undefined;
  /** Calls of the iterator's `next()` that are queued because an earlier call is still pending. */
  readonly #queuedNexts: PendingNext[] = [];
  /**
   * True while the watch is waiting for its starting positions, or for the next event of its initial listing of
   * existing keys.
   */
  #isBusy = false;
  #isOver = false;
  /** The shards in which the watch's position may have changed since the last call of `takeMoves`. */
  readonly #moved = new Set<Shard>();

  constructor(store: StoreContext, keys: Keys<AnyKey>, options: WatchOptions) {
    this.#store = store;
    this.#keys = keys;
    this.#options = options;
    this.#ranges = store.keys.ranges(keys);
    this.#filter = filterOf(this.#ranges);
    const shards = this.#findShards();
    this.#start = shards.then((found) => this.#place(found));
    // Hold back this handle's writes until the watch knows its starting position, so that it cannot miss them. Each
    // write waits only for the position in its own shard, so a shard without a leader does not delay writes to other
    // shards.
    store.calls.begins(this.#start, (route) => shards.then(() => this.#positions.get(store.calls.shardOf(route))));
    const { signal } = options;
    if (signal?.aborted) this.#end();
    else signal?.addEventListener('abort', this.#end, { once: true });
  }

  /** @internal Resolves once `cursor` is the position at which the watch starts. */
  get started(): Promise<void> {
    return this.#start.then((shards) => {
      this.#placed = shards;
    });
  }

  get cursor(): string {
    if (this.#shards.length === 0 && this.#placed !== undefined && !this.#begins)
      return writeCursor(new Map(this.#placed.map(({ number, place }) => [number, place])));
    const isWhole = this.#shards.length > 0 && !this.#begins && this.#shards.every(({ listed }) => listed.length === 0);
    return isWhole
      ? writeCursor(new Map(this.#shards.map(({ number, place }) => [number, place])))
      : this.#initialCursor();
  }

  /**
   * @internal Returns a partial cursor with only the shards whose position may have changed since the last call. Unlike
   * reading `cursor`, this does not get slower as the shard count grows.
   */
  takeMoves(): string {
    const moves = writeCursor(new Map([...this.#moved].map(({ number, place }) => [number, place])));
    this.#moved.clear();
    return moves;
  }

  /**
   * Returns the cursor to report while the watch has no position of its own: the cursor that the caller passed in, or
   * BEGIN.
   */
  #initialCursor(): string {
    const { after } = this.#options;
    return this.#shards.length === 0 && typeof after === 'string' ? after : BEGIN;
  }

  async #findShards(): Promise<Shard[]> {
    const routing = await this.#store.calls.host.routing;
    this.#routing = routing;
    const routes = await routesOf(this.#store, this.#keys);
    const feeds = ChangeFeeds.of(this.#store.calls.host);
    return routes.map((route) => new Shard(shardOf(route, routing), route, feeds, this.#onShardPage));
  }

  get #isRerouted(): boolean {
    return isRerouted(this.#store.calls.host, this.#routing as Routing);
  }

  /**
   * If `cursor` was saved before the shard count changed, returns a position at its highest revision; otherwise returns
   * undefined. Such a cursor names the wrong shards, but so does a cursor from a watch of other keys. The two are told
   * apart by reading the change history at that revision: after resharding it is missing, because every new shard's
   * history starts above all old revisions.
   */
  async #outdatedPosition(cursor: string, shards: readonly Shard[]): Promise<FeedCursor | undefined> {
    const after = foreignRevision(
      cursor,
      shards.map(({ number }) => number),
    );
    if (after === undefined) return undefined;
    const read = () => this.#store.calls.history(shards[0].route, after, 0);
    return (await withRetries(read, () => this.#isOver)).status === KV_OK ? undefined : { after, skip: 0 };
  }

  async #place(shards: Shard[]): Promise<Shard[]> {
    const { from, initial = false } = this.#options;
    // Treat null like undefined, because an application that loads its cursor from a database gets null if none was
    // saved.
    const after = this.#options.after ?? undefined;
    const outdated = typeof after === 'string' ? await this.#outdatedPosition(after, shards) : undefined;
    if (this.#isRerouted) return this.#place(await this.#findShards());
    if (outdated !== undefined) for (const shard of shards) shard.place = outdated;
    else if (typeof after === 'string') {
      const places = readCursor(
        after,
        shards.map(({ number }) => number),
      );
      for (const shard of shards) shard.place = places?.get(shard.number) ?? shard.place;
      this.#begins = places === undefined && initial;
    } else if (after !== undefined || from !== undefined) {
      const revision = after ?? Math.max(0, (from as number) - 1);
      if (!Number.isSafeInteger(revision) || revision < 0) throw invalidStart(after ?? from);
      if (shards.length > 1 && revision !== 0) throw severalShards();
      for (const shard of shards) shard.place = { after: revision, skip: 0 };
    } else if (initial) this.#begins = true;
    else await this.#joinNow(shards);
    return this.#isRerouted ? this.#place(await this.#findShards()) : shards;
  }

  async #joinNow(shards: readonly Shard[]): Promise<void> {
    const feeds = ChangeFeeds.of(this.#store.calls.host);
    this.#joins = shards.map(({ route }) => feeds.now(route, this.#joining));
    for (const [i, { number }] of shards.entries()) this.#positions.set(number, this.#joins[i].answer);
    if (this.#isOver) this.#leaveAll();
    const answers = await Promise.all(this.#joins.map(({ answer }) => answer));
    for (const [i, { revision }] of answers.entries()) (shards[i] as Shard).place = { after: revision, skip: 0 };
  }

  /**
   * The iterator is written by hand, because an async generator creates extra promises, which are costly when thousands
   * of watches receive one change.
   */
  [Symbol.asyncIterator](): AsyncIterator<Event> {
    return {
      next: () => new Promise(this.#onNext),
      return: async () => {
        this.#end();
        return OVER;
      },
    };
  }

  readonly #onNext = (resolve: PendingNext['resolve'], reject: PendingNext['reject']): void => {
    const pending = { resolve, reject };
    if (this.#pending !== undefined) {
      this.#queuedNexts.push(pending);
      return;
    }
    this.#pending = pending;
    this.#serve();
  };

  /** Answers pending calls of `next()` for as long as events are available. */
  #serve(): void {
    try {
      while (this.#pending !== undefined) {
        const event = this.#isOver ? undefined : this.#next();
        if (event !== undefined) this.#give({ value: event, done: false });
        else if (this.#isOver) this.#give(OVER);
        else return;
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  #give(result: IteratorResult<Event>): void {
    const pending = this.#pending;
    this.#pending = this.#queuedNexts.shift();
    pending?.resolve(result);
  }

  #fail(error: unknown): void {
    // An error that follows the end of the watch is not reported.
    if (this.#isOver) return;
    const pending = this.#pending;
    this.#pending = this.#queuedNexts.shift();
    pending?.reject(error);
    this.#end();
  }

  /**
   * Returns the watch's next event, or undefined if none is available yet. In the latter case, `#serve` is called again
   * when more data arrives.
   */
  #next(): Event | undefined {
    if (this.#isBusy) return undefined;
    if (this.#shards.length === 0) {
      this.#await(this.#start, (shards) => {
        this.#shards = shards;
        this.#begin();
      });
      return undefined;
    }
    const event = this.#listing === undefined ? this.#read() : undefined;
    if (this.#listing !== undefined) this.#await(this.#listing.next(), this.#onListed);
    return event;
  }

  #await<Found>(work: Promise<Found>, go: (found: Found) => void): void {
    this.#isBusy = true;
    const onFound = (found: Found): void => {
      this.#isBusy = false;
      if (this.#isOver) return;
      go(found);
      this.#serve();
    };
    work.then(onFound, (error) => this.#fail(error));
  }

  readonly #onListed = ({ done, value }: IteratorResult<Event>): void => {
    if (done !== true) {
      this.#give({ value, done: false });
      return;
    }
    this.#listing = undefined;
    this.#begin();
  };

  /**
   * Starts listing the existing keys if the watch must deliver them first. Otherwise starts polling each shard for
   * changes.
   */
  #begin(): void {
    if (this.#begins) this.#listing = this.#list();
    else for (const shard of this.#shards) shard.ask(this.#filter);
  }

  readonly #onShardPage = (shard: Shard): void => {
    if (this.#shard === undefined) this.#open(shard);
    else this.#waiting.push(shard);
    this.#serve();
  };

  #open(shard: Shard | undefined): void {
    this.#shard = shard;
    this.#at = 0;
  }

  /**
   * Returns the next event from the pages of changes that have arrived. When a shard's page is used up, its next page
   * is requested.
   */
  #read(): Event | undefined {
    while (this.#shard !== undefined) {
      const shard = this.#shard;
      if (shard.page === undefined) throw shard.error;
      if (shard.page.status !== KV_OK || this.#isRerouted) {
        this.#reload(shard);
        return undefined;
      }
      this.#moved.add(shard);
      const event = this.#readPage(shard, shard.page);
      if (event !== undefined) return event;
      this.#open(this.#waiting.shift());
      shard.ask(this.#filter);
    }
    return undefined;
  }

  #readPage(shard: Shard, { changes, hasMore, revision }: HistoryAnswer): Event | undefined {
    while (this.#at < changes.length) {
      const change = changes[this.#at] as HistoryChange;
      this.#at += 1;
      const isShown = isListed(shard, change);
      shard.place = behind(shard.place, change);
      if (!isShown && contains(this.#ranges, change.key)) return this.#eventOf(change);
    }
    if (!hasMore && revision > shard.place.after) shard.place = { after: revision, skip: 0 };
    if (shard.listed.every((page) => page.revision <= shard.place.after)) shard.listed = [];
    return undefined;
  }

  /**
   * Handles a position whose change history is no longer available. If the `initial` option is set, the watch reloads
   * all keys. Otherwise this throws ERR_SYNOD_REVISION_GONE.
   */
  #reload({ place }: Shard): void {
    if (this.#options.initial !== true) throw gone(place.after);
    this.#leaveAll();
    this.#begins = true;
    this.#begin();
  }

  #eventOf({ kind, key: name, value, revision }: HistoryChange): Event {
    const key = this.#store.keys.decode(name);
    if (kind !== CHANGE_PUT) return { type: 'delete', key, revision, isExpired: kind === CHANGE_EXPIRY };
    return { type: 'put', key, value: decodeValue(this.#store, key, value), revision };
  }

  async *#list(): AsyncGenerator<Event> {
    if (this.#isRerouted) this.#shards = await this.#findShards();
    yield { type: 'reset' };
    for (const shard of this.#shards) {
      shard.listed = [];
      for (const range of this.#ranges) yield* this.#listRange(shard, range);
      const first = Math.min(...shard.listed.map(({ revision }) => revision));
      shard.place = { after: first, skip: 0 };
      if (shard.listed.every(({ revision }) => revision === first)) shard.listed = [];
    }
    if (this.#isRerouted && !this.#isOver) return yield* this.#list();
    this.#begins = false;
    if (!this.#isOver) yield { type: 'ready' };
  }

  async *#listRange(shard: Shard, { from, to }: KeyRange): AsyncGenerator<Event> {
    for (let next: Uint8Array | undefined = from; next !== undefined && !this.#isOver; ) {
      const range: KeyRange = { from: next, to };
      const page: RangeAnswer = await withRetries(
        () => this.#store.calls.range(shard.route, range),
        () => this.#isOver,
      );
      const last: Uint8Array | undefined = page.hasMore ? page.entries.at(-1)?.key : undefined;
      shard.listed.push({ last: last ?? (to.length > 0 ? to : undefined), revision: page.revision });
      for (const { key: name, value, revision } of page.entries) {
        const key = this.#store.keys.decode(name);
        yield { type: 'put', key, value: decodeValue(this.#store, key, value), revision };
      }
      next = last === undefined ? undefined : behindKey(last);
    }
  }

  #leaveAll(): void {
    for (const poll of this.#joins) poll.leave(this.#joining);
    for (const shard of this.#shards) shard.leave();
    this.#waiting.length = 0;
    this.#open(undefined);
  }

  readonly #end = (): void => {
    this.#isOver = true;
    this.#leaveAll();
    this.#options.signal?.removeEventListener('abort', this.#end);
    this.#serve();
  };

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end();
  }
}

/** Returns the position in the shard's change history that directly follows `change`. */
function behind({ after, skip }: FeedCursor, change: HistoryChange | FilteredChange): FeedCursor {
  const { revision } = change;
  if ('index' in change)
    return change.isLast ? { after: revision, skip: 0 } : { after: revision - 1, skip: change.index + 1 };
  return revision === after + 1 ? { after, skip: skip + 1 } : { after: revision - 1, skip: 1 };
}

function isListed({ listed }: Shard, { key, revision }: HistoryChange): boolean {
  const page = listed.find(({ last }) => last === undefined || Buffer.compare(key, last) <= 0);
  return page !== undefined && revision <= page.revision;
}

function gone(after: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_REVISION_GONE',
    `Changes after revision ${after} are not available. Watch with initial: true to reload the current state.`,
  );
}

function invalidStart(given: number | undefined): SynodError {
  return new SynodError('ERR_SYNOD_CONFIG', `Invalid start of a watch: expected a revision or a cursor, got ${given}.`);
}

function severalShards(): SynodError {
  return new SynodError(
    'ERR_SYNOD_CROSS_SHARD',
    'These keys span several shards, and each shard has its own revisions. Resume from the `cursor` of a watch, or start from 1.',
  );
}
