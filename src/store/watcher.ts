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

import { persistent } from '../api/calls.ts';
import { textFormOf } from '../api/codecs/text-form.ts';
import { onAbort } from '../api/deadline.ts';
import { type Routing, shardOf } from '../api/routing.ts';
import { SynodError } from '../base/errors.ts';
import { type HistoryChange, RangePage } from '../wire/kv/decode.ts';
import { CHANGE_EXPIRY, CHANGE_PUT } from '../wire/kv/layout.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import { type ChangeListener, type ChangePage, type ChangePoll, feedOf, type ShardFeed } from './change-feed.ts';
import type { StoreContext } from './context.ts';
import { BEGIN, type FeedCursor, foreignRevision, laterPlace, placeAfter, readCursor, writeCursor } from './cursor.ts';
import { keyIn, routesOf, valueIn } from './key-source.ts';
import { type AnyKey, type KeyRange, keyAfter } from './keyspace.ts';
import { isMachineKey, visibleRanges } from './machine-values.ts';
import { decodeValue } from './operations.ts';
import { type IndexedRange, indexedRange } from './range-index.ts';
import { isRerouted } from './rerouting.ts';
import { abortedIf, retry } from './retrying.ts';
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
class Shard implements ChangeListener {
  readonly number: number;
  readonly route: string;
  readonly ranges: readonly IndexedRange[];
  readonly feed: ShardFeed;
  readonly isPatient = true;
  readonly #onPage: (shard: Shard) => void;
  #poll: ChangePoll | undefined;
  /** The position after the last delivered change. While a poll is pending, `position` may be further. */
  place: FeedCursor = { after: 0, skip: 0 };
  /** The position at the last call of `takeMoves`. */
  reported: FeedCursor | undefined;
  listed: Listed[] = [];
  page: ChangePage | undefined;
  /** The error of the last query for changes, if that query failed and so left `page` undefined. */
  error: unknown;

  constructor(
    number: number,
    route: string,
    ranges: readonly IndexedRange[],
    feed: ShardFeed,
    onPage: (shard: Shard) => void,
  ) {
    this.number = number;
    this.route = route;
    this.ranges = ranges;
    this.feed = feed;
    this.#onPage = onPage;
  }

  get position(): FeedCursor {
    return this.#poll?.position ?? this.place;
  }

  /** True while the position is before a page of the initial listing, so that a cursor could not resume from it. */
  get isBeforeListing(): boolean {
    return this.listed.some(({ revision }) => revision > this.position.after);
  }

  ask(): void {
    this.page = undefined;
    this.#poll = this.feed.poll(this.place, this);
  }

  onPage(page: ChangePage | undefined, error: unknown): void {
    this.#dropPoll();
    this.page = page;
    this.error = error;
    this.#onPage(this);
  }

  leave(): void {
    this.#poll?.leave();
    this.#dropPoll();
  }

  #dropPoll(): void {
    this.place = this.position;
    this.#poll = undefined;
  }
}

/** A pending call of `next()`. */
interface PendingNext {
  resolve(result: IteratorResult<Event>): void;
  reject(error: unknown): void;
}

const OVER = { value: undefined, done: true } as const;
/** A listing tells a watch its position, so even a watch that no key can match needs a range to list. */
const EMPTY_RANGE: KeyRange = { from: Uint8Array.of(0), to: Uint8Array.of(0) };

export class Watcher implements Watch<Event> {
  readonly #store: StoreContext;
  readonly #keys: Keys<AnyKey>;
  readonly #options: WatchOptions;
  readonly #ranges: readonly KeyRange[];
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
  /** The shards at their starting positions, which give the cursor until the first call of `next()`. */
  #placed: Shard[] | undefined;
  /** True if the existing keys must be listed before changes are delivered. */
  #mustList = false;
  #listing: AsyncGenerator<Event | RangePage> | undefined;
  /** The page of the listing whose entries are being delivered. The cursor stops at its last entry. */
  #entries: RangePage | undefined;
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
  /** True once the watch has begun to poll. From then on it outlasts wrong TLS settings. */
  #hasStarted = false;
  #isOver = false;
  #unsubscribe: (() => void) | undefined;
  /** @internal If true, values are not copied. All watches of a change share its bytes, which must not be modified. */
  sharesValues = false;

  constructor(store: StoreContext, keys: Keys<AnyKey>, options: WatchOptions) {
    this.#store = store;
    this.#keys = keys;
    this.#options = options;
    this.#ranges = store.keys.ranges(keys);
    this.#start = this.#withShards((shards) => this.#place(shards));
    const onPlaced = (shards: Shard[]): void => {
      this.#placed = shards;
    };
    // The first call of `next()` reports a failure.
    this.#start.then(onPlaced, () => {});
    const { signal } = options;
    if (signal?.aborted) this.#end();
    else if (signal) this.#unsubscribe = onAbort(signal, this.#end);
  }

  /** @internal Resolves once `cursor` is the position at which the watch starts. */
  get started(): Promise<void> {
    return this.#start.then(() => {});
  }

  get cursor(): string {
    if (this.#shards.length === 0 && this.#placed !== undefined && !this.#mustList) return cursorOf(this.#placed);
    const isWhole = this.#shards.length > 0 && !this.#mustList && !this.#shards.some((one) => one.isBeforeListing);
    return isWhole ? cursorOf(this.#shards) : this.#initialCursor();
  }

  /** @internal Returns a partial cursor with only the shards whose position may have changed since the last call. */
  takeMoves(): string {
    const moved = this.#shards.filter(({ position, reported }) => position !== reported);
    for (const shard of moved) shard.reported = shard.position;
    return cursorOf(moved);
  }

  /**
   * Returns the cursor to report while the watch has no position of its own: the cursor that the caller passed in, or
   * BEGIN.
   */
  #initialCursor(): string {
    const { after } = this.#options;
    return this.#shards.length === 0 && typeof after === 'string' ? after : BEGIN;
  }

  /** Passes the watched shards to `step` in call order with the handle's writes. A new node may take any time to route. */
  #withShards(step: (shards: Shard[]) => Shard[] | Promise<Shard[]>): Promise<Shard[]> {
    const { calls } = this.#store;
    const { signal } = this.#options;
    const options = { ...(signal && { signal }), ...(!calls.isRemote && { timeout: Number.POSITIVE_INFINITY }) };
    return calls.inOrder((routing) => {
      this.#routing = routing;
      const visible = visibleRanges(this.#store, this.#ranges, routing);
      const ranges = (visible.length > 0 ? visible : [EMPTY_RANGE]).map(indexedRange);
      const shardAt = (route: string): Shard =>
        new Shard(shardOf(route, routing), route, ranges, feedOf(calls.host, route), this.#onShardPage);
      return step(routesOf(this.#store, this.#keys, routing).map(shardAt));
    }, options);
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
    return (await this.#retry(read)).status === KV_OK ? undefined : { after, skip: 0 };
  }

  #retry<Answer>(read: () => Promise<Answer>): Promise<Answer> {
    return retry(this.#store.calls, read, { signal: abortedIf(() => this.#isOver), isPatient: this.#hasStarted });
  }

  async #place(shards: Shard[]): Promise<Shard[]> {
    const { from, initial = false } = this.#options;
    // Nothing is awaited before `#joinNow`, which must hold back the writes that follow the call of `watch`.
    // Treat null like undefined, because an application that loads its cursor from a database gets null if none was
    // saved.
    const after = this.#options.after ?? undefined;
    const outdated = typeof after === 'string' ? await this.#outdatedPosition(after, shards) : undefined;
    if (this.#isRerouted) return this.#withShards((found) => this.#place(found));
    if (outdated !== undefined) for (const shard of shards) shard.place = outdated;
    else if (typeof after === 'string') {
      const places = readCursor(
        after,
        shards.map(({ number }) => number),
      );
      for (const shard of shards) shard.place = places?.get(shard.number) ?? shard.place;
      this.#mustList = places === undefined && initial;
    } else if (after !== undefined || from !== undefined) {
      const revision = after ?? Math.max(0, (from as number) - 1);
      if (!Number.isSafeInteger(revision) || revision < 0) throw invalidStart(after ?? from);
      if (shards.length > 1 && revision !== 0) throw severalShards();
      for (const shard of shards) shard.place = { after: revision, skip: 0 };
      // A cursor that is read right after the call of `watch` must not lead back before this revision.
      this.#placed = shards;
    } else if (initial) this.#mustList = true;
    else return this.#joinNow(shards);
    return shards;
  }

  /**
   * Starts at the shards' current revisions, and holds back the handle's writes to each shard until its revision is
   * known. If the shard count has changed, the writes stay held until the watch has started in the new shards.
   */
  async #joinNow(shards: Shard[]): Promise<Shard[]> {
    const queries = shards.map(({ feed }) => feed.currentRevision(() => this.#isOver));
    let isHeld = true;
    const beforeRelease = (): Promise<unknown> | undefined => {
      isHeld &&= this.#isRerouted;
      return isHeld ? this.#start : undefined;
    };
    for (const [i, query] of queries.entries())
      this.#store.calls.holdWrites(shards[i].number, query.then(beforeRelease));
    const revisions = await Promise.all(queries);
    if (!this.#isRerouted) for (const [i, after] of revisions.entries()) shards[i].place = { after, skip: 0 };
    else if (isHeld) return this.#withShards((found) => this.#place(found));
    // If a write may have passed, the positions stay at 0, so that the watch reports that its history is gone.
    return shards;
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
    const event = this.#listing === undefined ? this.#read() : this.#readListed();
    if (event === undefined && this.#listing !== undefined) this.#await(this.#listing.next(), this.#onListed);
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

  readonly #onListed = ({ done, value }: IteratorResult<Event | RangePage>): void => {
    if (done === true) {
      this.#listing = undefined;
      this.#begin();
    } else if (value instanceof RangePage) this.#entries = value;
    else this.#give({ value, done: false });
  };

  /** Returns the next entry of the listing, or undefined if its page is used up. */
  #readListed(): Event | undefined {
    for (let page = this.#entries; page !== undefined; page = this.#entries) {
      const event = this.#eventOfEntry(page);
      if (page.isLast) this.#entries = undefined;
      else page.next();
      if (event !== undefined) return event;
    }
    return undefined;
  }

  #eventOfEntry(page: RangePage): Event | undefined {
    const { bytes, keyAt, valueAt, valueEnd } = page.entry;
    if (this.#isHidden(bytes, keyAt)) return undefined;
    const key = keyIn(page, this.#store);
    const value = this.sharesValues
      ? decodeValue(this.#store, key, bytes.subarray(valueAt, valueEnd))
      : valueIn(page, this.#store, key);
    return { type: 'put', key, value, revision: page.revision };
  }

  /**
   * Starts listing the existing keys if the watch must deliver them first. Otherwise starts polling each shard for
   * changes.
   */
  #begin(): void {
    this.#hasStarted ||= !this.#mustList;
    if (this.#mustList) this.#listing = this.#list();
    else for (const shard of this.#shards) shard.ask();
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
      const event = this.#readPage(shard, shard.page);
      if (event !== undefined) return event;
      this.#open(this.#waiting.shift());
      shard.ask();
    }
    return undefined;
  }

  #readPage(shard: Shard, { changes, next }: ChangePage): Event | undefined {
    while (this.#at < changes.length) {
      const change = changes[this.#at];
      this.#at += 1;
      shard.place = placeAfter(change);
      if (!isListed(shard, change) && !this.#isHidden(change.key)) return this.#eventOf(change);
    }
    shard.place = laterPlace(shard.place, next);
    if (shard.listed.length > 0 && !shard.isBeforeListing) shard.listed = [];
    return undefined;
  }

  /**
   * Handles a position whose change history is no longer available. If the `initial` option is set, the watch reloads
   * all keys. Otherwise this throws ERR_SYNOD_REVISION_GONE.
   */
  #reload({ place }: Shard): void {
    if (this.#options.initial !== true) throw gone(place.after);
    this.#leaveAll();
    this.#mustList = true;
    this.#begin();
  }

  /** A remote client's cluster can gain a machine after the watch has chosen its ranges. */
  #isHidden(bytes: Uint8Array, keyAt = 0): boolean {
    return this.#store.hidesMachineValues && isMachineKey(bytes, keyAt, this.#store.calls.knownRouting);
  }

  #eventOf({ kind, key: name, value, revision }: HistoryChange): Event {
    const key = this.#store.keys.decode(name);
    if (kind !== CHANGE_PUT) return { type: 'delete', key, revision, isExpired: kind === CHANGE_EXPIRY };
    // All watches of the key share `value`, and a codec such as `bytes` hands its input to the application.
    const own =
      !this.sharesValues && textFormOf(this.#store.codecOf(key)) === undefined ? new Uint8Array(value) : value;
    return { type: 'put', key, value: decodeValue(this.#store, key, own), revision };
  }

  async *#list(): AsyncGenerator<Event | RangePage> {
    if (this.#isRerouted) this.#shards = await this.#withShards((found) => found);
    yield { type: 'reset' };
    for (const shard of this.#shards) {
      shard.listed = [];
      for (const range of shard.ranges) yield* this.#listRange(shard, range);
      const first = Math.min(...shard.listed.map(({ revision }) => revision));
      shard.place = { after: first, skip: 0 };
      if (shard.listed.every(({ revision }) => revision === first)) shard.listed = [];
    }
    if (this.#isRerouted && !this.#isOver) return yield* this.#list();
    this.#mustList = false;
    if (!this.#isOver) yield { type: 'ready' };
  }

  /** It resumes once the entries of the yielded page have been delivered. */
  async *#listRange(shard: Shard, { from, to }: KeyRange): AsyncGenerator<RangePage> {
    for (let next: Uint8Array | undefined = from; next !== undefined && !this.#isOver;) {
      const range: KeyRange = { from: next, to };
      const page: RangePage = await this.#retry(() => this.#store.calls.page(shard.route, range, persistent()));
      if (!page.isAtEnd) yield page;
      const last: Uint8Array | undefined = page.hasMore && !page.isAtEnd ? page.key : undefined;
      shard.listed.push({ last: last ?? (to.length > 0 ? to : undefined), revision: page.shardRevision });
      next = last === undefined ? undefined : keyAfter(last);
    }
  }

  #leaveAll(): void {
    for (const shard of this.#shards) shard.leave();
    this.#waiting.length = 0;
    this.#open(undefined);
  }

  readonly #end = (): void => {
    this.#isOver = true;
    this.#entries = undefined;
    this.#leaveAll();
    this.#unsubscribe?.();
    this.#serve();
  };

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end();
  }
}

function cursorOf(shards: readonly Shard[]): string {
  return writeCursor(new Map(shards.map(({ number, position }) => [number, position])));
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
    'These keys span several shards, and each shard has its own revisions. Resume from the `cursor` of a watch, or pass initial: true instead.',
  );
}
