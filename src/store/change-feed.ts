/**
 * Reads a shard's changes once for all watches of a handle, and passes each change only to the watches of its key.
 *
 *   poll ─▶ joining ─(at the head)─▶ live ─(a change concerns it)─▶ page ─▶ the watch polls again when it is ready
 *              └▶ catch-up query, shared by all that are behind the head
 *
 * A live poll is found through an index and advances with the head, so it costs nothing while other keys change.
 * Subscriptions have a feed of their own (tag-changes.ts), so that thousands of them do not widen the query of the watches.
 * They have a further one for each history of index entries (entry-changes.ts).
 */

import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { persistent } from '../api/calls.ts';
import type { Routing } from '../api/routing.ts';
import type { ChangesAnswer, FilteredChange } from '../wire/kv/decode.ts';
import { KV_NOT_FOUND, KV_OK } from '../wire/kv/single-key.ts';
import { comparePlaces, type FeedCursor, follows, laterPlace } from './cursor.ts';
import { type FeedPage, readEntryChanges } from './entry-changes.ts';
import { EntryFilter } from './entry-filter.ts';
import { inHandleContext } from './handle-context.ts';
import { type ByteHost, KvCalls } from './kv-calls.ts';
import { OwnChanges } from './own-changes.ts';
import { type IndexedRange, RangeIndex } from './range-index.ts';
import { abortedIf, isPassing, retry, retryDelayMs } from './retrying.ts';
import { readTagChanges, TagFilter } from './tag-changes.ts';

export { BEGIN } from './cursor.ts';

/** How an embedded handle wakes a feed when a shard has applied commands; see coordinator/calls/apply-signals.ts. */
interface ApplyWaiter {
  mark(shard: number): number;
  wait(shard: number, mark: number, signal: AbortSignal): Promise<void>;
}

/** The bounds of the polling interval, which is used if the handle cannot notify a watch of changes. */
const PAUSE_MS_MIN = 2;
const PAUSE_MS_MAX = 20;
/**
 * While the writes of a shard concern none of many watches, the feed reads them in larger portions: each fruitless query
 * lengthens the pause before the next, up to a limit. A few watches, such as the waiters of a lock, never pause.
 */
const IDLE_PAUSE = { keys: { stepMs: 1, mostMs: 8 }, tags: { stepMs: 5, mostMs: 150 } };
/** The pause is halved if it has let more changes than this accumulate, so that the history still holds them all. */
const CHANGES_PER_PAUSE_MAX = 4096;
const FEW_POLLS = 16;
/** Without a reason, `abort()` would create an error and capture a stack trace, which is slow. */
const WOKEN = 'woken';
const LATER_THAN_ALL = Number.MAX_SAFE_INTEGER;

/** The polls of a feed of tags have results of `rangeOfTag` or `rangeOfTagPrefix`, and get changes without values. */
export type FeedKind = 'keys' | 'tags';

/** The changes that concern one poll. `status` is KV_NOT_FOUND if the history at its position is not available. */
export type ChangePage = ChangesAnswer;

export interface ChangeListener {
  /** The poll ends when one of these keys changes. Without ranges, it ends when the shard's revision rises. */
  readonly ranges?: readonly IndexedRange[];
  /** In the feed of a history of entries, these ranges of entries replace `ranges` while the node has that history. */
  readonly entries?: readonly IndexedRange[] | undefined;
  /** If true, the poll outlasts wrong TLS settings; see `retry`. */
  readonly isPatient?: boolean;
  /** Called once per poll, with its page or its error. */
  onPage(page: ChangePage | undefined, error?: unknown): void;
}

/** One listener's wait for the changes after a position. */
export class ChangePoll {
  readonly listener: ChangeListener;
  readonly #feed: ShardFeed;
  /** Where the poll stood when it last was not live. */
  place: FeedCursor;

  constructor(feed: ShardFeed, place: FeedCursor, listener: ChangeListener) {
    this.#feed = feed;
    this.place = place;
    this.listener = listener;
  }

  /** No change before this position concerns the listener. */
  get position(): FeedCursor {
    return this.#feed.positionOf(this);
  }

  leave(): void {
    this.#feed.remove(this);
  }
}

/** The polls that one query serves. */
class PollGroup {
  readonly polls = new Set<ChangePoll>();
  readonly index = new RangeIndex<ChangePoll>();
  readonly entries = new RangeIndex<ChangePoll>();
  readonly entryFilter = new EntryFilter();
  readonly tags: TagFilter | undefined;
  readonly #unfiltered = new Set<ChangePoll>();

  constructor(kind: FeedKind) {
    this.tags = kind === 'tags' ? new TagFilter() : undefined;
  }

  add(poll: ChangePoll): void {
    const { ranges } = poll.listener;
    this.polls.add(poll);
    if (ranges === undefined) this.#unfiltered.add(poll);
    for (const range of ranges ?? []) {
      this.index.add(range, poll);
      this.tags?.count(range, 1);
    }
    for (const range of poll.listener.entries ?? []) {
      this.entries.add(range, poll);
      this.entryFilter.count(range, 1);
    }
  }

  delete(poll: ChangePoll): void {
    if (!this.polls.delete(poll) || this.#unfiltered.delete(poll)) return;
    for (const range of poll.listener.ranges ?? []) {
      this.index.delete(range, poll);
      this.tags?.count(range, -1);
    }
    for (const range of poll.listener.entries ?? []) {
      this.entries.delete(range, poll);
      this.entryFilter.count(range, -1);
    }
  }

  /** Returns the polls that a page concerns, with their changes. */
  match({ changes, revision, hasEntries }: FeedPage): Map<ChangePoll, FilteredChange[]> {
    const index = hasEntries ? this.entries : this.index;
    const found = new Map<ChangePoll, FilteredChange[]>();
    for (const poll of this.#unfiltered) if (revision > poll.place.after) found.set(poll, []);
    for (const change of changes)
      index.find(change.key, (poll) => {
        if (follows(change, poll.place) && found.get(poll)?.push(change) === undefined) found.set(poll, [change]);
      });
    return found;
  }
}

/** A query for a shard's current revision, which the watches that start in the same tick share. */
interface StartQuery {
  revision: Promise<number>;
  watches: (() => boolean)[];
}

export class ShardFeed {
  readonly #calls: KvCalls;
  readonly #route: string;
  readonly #changes: OwnChanges;
  readonly #kind: FeedKind;
  /** The id of a history of entries, if this feed of tags reads that first. */
  readonly #history: number | undefined;
  readonly #live: PollGroup;
  /** The polls that have not been through a query at the head yet. */
  readonly #joining = new Set<ChangePoll>();
  #head: FeedCursor = { after: 0, skip: 0 };
  /** The shard's change counter before the last query, if that query reached the end of the history. */
  #mark: number | undefined;
  #pauseMs = PAUSE_MS_MIN;
  /** The number of consecutive queries that have served no poll. */
  #fruitless = 0;
  /** True if a poll needs a query although the shard may not have changed. */
  #isDue = false;
  #isRunning = false;
  #wake = new AbortController();
  #start: StartQuery | undefined;

  constructor(calls: KvCalls, route: string, kind: FeedKind, history?: number) {
    this.#calls = calls;
    this.#route = route;
    this.#kind = kind;
    this.#history = history;
    this.#live = new PollGroup(kind);
    this.#changes = new OwnChanges(calls, route);
  }

  /**
   * Reads the shard's current revision. The query is repeated after transient errors until `isOver` is true for all
   * watches that share it.
   */
  currentRevision(isOver: () => boolean): Promise<number> {
    if (this.#start === undefined) {
      const watches: StartQuery['watches'] = [];
      const revision = Promise.resolve().then(() => {
        // A watch that starts after the query is sent needs its own, because a write may have completed in between.
        this.#start = undefined;
        return inHandleContext(this.#calls.host, () => this.#readRevision(() => watches.every((one) => one())));
      });
      this.#start = { revision, watches };
    }
    this.#start.watches.push(isOver);
    return this.#start.revision;
  }

  async #readRevision(isOver: () => boolean): Promise<number> {
    // A watch holds back its handle's writes until this read ends, so it must not queue behind the subscriptions.
    const options = this.#kind === 'tags' ? persistent() : undefined;
    const read = () => this.#calls.history(this.#route, LATER_THAN_ALL, 0, options);
    return (await retry(this.#calls, read, { signal: abortedIf(isOver) })).revision;
  }

  poll(place: FeedCursor, listener: ChangeListener): ChangePoll {
    const poll = new ChangePoll(this, place, listener);
    this.#joining.add(poll);
    if (comparePlaces(place, this.#head) !== 0) {
      this.#isDue = true;
      this.#wake.abort(WOKEN);
    }
    if (!this.#isRunning) void inHandleContext(this.#calls.host, () => this.#run());
    return poll;
  }

  positionOf(poll: ChangePoll): FeedCursor {
    return this.#live.polls.has(poll) ? laterPlace(poll.place, this.#head) : poll.place;
  }

  remove(poll: ChangePoll): void {
    poll.place = this.positionOf(poll);
    this.#live.delete(poll);
    this.#joining.delete(poll);
    if (this.#isUnused()) this.#wake.abort(WOKEN);
  }

  get isRunning(): boolean {
    return this.#isRunning;
  }

  readonly #isUnused = (): boolean => this.#live.polls.size === 0 && this.#joining.size === 0;

  async #run(): Promise<void> {
    this.#isRunning = true;
    // The watches that poll in this tick share the first query.
    await undefined;
    while (!this.#isUnused()) {
      try {
        if (!this.#isDue && this.#mark !== undefined) await this.#sleep(this.#mark);
        if (this.#isUnused()) break;
        this.#isDue = false;
        const served = (await this.#readHead()) + (await this.#catchUp());
        this.#fruitless = served === 0 ? this.#fruitless + 1 : 0;
        // Let the watches that got a page poll again, so that they stay at the head.
        if (served > 0 && !this.#isUnused()) await turn();
      } catch (error) {
        this.#mark = undefined;
        // `retry` also gives up when no poll is left. A poll that has come since gets a new query.
        const endsAll = !isPassing(error);
        for (const poll of [...this.#live.polls, ...this.#joining])
          if (endsAll || ('isHandshake' in error && !poll.listener.isPatient)) this.#end(poll, undefined, error);
        if (!endsAll && !this.#isUnused()) await pause(retryDelayMs(error));
      }
    }
    this.#isRunning = false;
  }

  get #applySignals(): ApplyWaiter | undefined {
    return (this.#calls.host as { applySignals?: ApplyWaiter }).applySignals;
  }

  /** Waits until the shard may have changed, or until a poll needs a query. */
  async #sleep(mark: number): Promise<void> {
    if (this.#wake.signal.aborted) this.#wake = new AbortController();
    const { signal } = this.#wake;
    const { host } = this.#calls;
    const shard = this.#calls.shardOf(this.#route);
    const { stepMs, mostMs } = IDLE_PAUSE[this.#kind];
    this.#fruitless = Math.min(this.#fruitless, 1 + mostMs / stepMs);
    if (this.#fruitless > 1 && this.#live.polls.size > FEW_POLLS)
      await pause(stepMs * (this.#fruitless - 1), undefined, { signal }).catch(() => {});
    if (signal.aborted) return;
    if (this.#applySignals !== undefined) return this.#applySignals.wait(shard, mark, signal);
    // A poll is still behind the head if a lagging node has answered its catch-up query.
    const after = [...this.#joining].reduce((lowest, { place }) => Math.min(lowest, place.after), this.#head.after);
    if (host.moved !== undefined) return host.moved(shard, after, signal);
    await pause(this.#pauseMs, undefined, { signal }).catch(() => {});
    this.#pauseMs = Math.min(2 * this.#pauseMs, PAUSE_MS_MAX);
  }

  #read(place: FeedCursor, group: PollGroup): Promise<FeedPage> {
    const { index, tags } = group;
    const readKeys = (from: FeedCursor) =>
      tags ? readTagChanges(this.#calls, this.#route, from, index, tags) : this.#changes.read(from, index);
    const history = this.#history;
    const read = () =>
      history === undefined
        ? readKeys(place)
        : readEntryChanges(this.#calls, this.#route, history, place, group, readKeys);
    return retry(this.#calls, read, { signal: abortedIf(this.#isUnused) });
  }

  /** Reads the next page for the live polls, and returns how many it has served. */
  async #readHead(): Promise<number> {
    const live = this.#live;
    if (live.polls.size === 0) this.#head = [...this.#joining].map(({ place }) => place).reduce(laterPlace);
    const admitted = [...this.#joining].filter(({ place }) => comparePlaces(place, this.#head) >= 0);
    for (const poll of admitted) {
      this.#joining.delete(poll);
      live.add(poll);
    }
    const mark = this.#applySignals?.mark(this.#calls.shardOf(this.#route)) ?? 0;
    const page = await this.#read(this.#head, live);
    this.#mark = page.status === KV_OK && !page.hasMore ? mark : undefined;
    if (page.status !== KV_OK) {
      for (const poll of [...live.polls]) {
        if (comparePlaces(poll.place, this.#head) <= 0) this.#end(poll, page);
        else this.#rejoin(poll);
      }
      // The pause may have caused the gap, so it starts over.
      this.#fruitless = 0;
      return 0;
    }
    if (page.revision > this.#head.after) this.#pauseMs = PAUSE_MS_MIN;
    if (page.revision - this.#head.after > CHANGES_PER_PAUSE_MAX) this.#fruitless >>= 1;
    const served = this.#serve(live, page);
    this.#head = laterPlace(this.#head, page.next);
    await this.#endForeign(page.revision < this.#head.after ? [...live.polls] : admitted, page);
    return served;
  }

  #rejoin(poll: ChangePoll): void {
    this.#live.delete(poll);
    this.#joining.add(poll);
  }

  /**
   * Ends the polls whose position is ahead of the shard, and not just of the replica that answered. Such a position
   * comes from another cluster, or from a cluster whose data was lost.
   */
  async #endForeign(polls: readonly ChangePoll[], page: ChangesAnswer): Promise<void> {
    const suspects = polls.filter((poll) => this.#live.polls.has(poll) && poll.position.after > page.revision);
    if (suspects.length === 0) return;
    const revision = await this.#readRevision(this.#isUnused);
    if (this.#head.after > revision) this.#mark = undefined;
    for (const poll of suspects) if (poll.position.after > revision) this.#end(poll, { ...page, status: KV_NOT_FOUND });
  }

  /** Reads one page for the polls that are behind the head, from the earliest of them. Returns how many it has served. */
  async #catchUp(): Promise<number> {
    const behind = [...this.#joining].filter(({ place }) => comparePlaces(place, this.#head) < 0);
    if (behind.length === 0) return 0;
    const group = new PollGroup(this.#kind);
    for (const poll of behind) group.add(poll);
    const from = behind.map(({ place }) => place).reduce((a, b) => (comparePlaces(a, b) <= 0 ? a : b));
    const page = await this.#read(from, group);
    if (page.status !== KV_OK) {
      for (const poll of behind) if (comparePlaces(poll.place, from) === 0) this.#end(poll, page);
      this.#isDue = true;
      return 0;
    }
    const served = this.#serve(group, page);
    for (const poll of behind) {
      if (!this.#joining.has(poll) || comparePlaces(page.next, poll.place) <= 0) continue;
      poll.place = page.next;
      this.#isDue ||= comparePlaces(page.next, this.#head) !== 0;
    }
    this.#isDue ||= page.hasMore;
    return served;
  }

  #serve(group: PollGroup, page: FeedPage): number {
    const found = group.match(page);
    for (const [poll, changes] of found) this.#end(poll, { ...page, changes });
    return found.size;
  }

  #end(poll: ChangePoll, page: ChangePage | undefined, error?: unknown): void {
    if (!this.#live.polls.has(poll) && !this.#joining.has(poll)) return;
    poll.place = this.positionOf(poll);
    this.#live.delete(poll);
    this.#joining.delete(poll);
    poll.listener.onPage(page, error);
  }
}

const feedsOfHost = new WeakMap<ByteHost, { shards: number; feeds: Record<FeedKind, ShardFeed[]> }>();

/** Returns a handle's feed for the shard of `route`. The handle's routing must be known. */
export function feedOf(host: ByteHost, route: string, kind: FeedKind = 'keys'): ShardFeed {
  const calls = KvCalls.of(host);
  const { shards } = calls.knownRouting as Routing;
  const known = feedsOfHost.get(host);
  const feeds: Record<FeedKind, ShardFeed[]> = known?.shards === shards ? known.feeds : { keys: [], tags: [] };
  if (feeds !== known?.feeds) feedsOfHost.set(host, { shards, feeds });
  const shard = calls.shardOf(route);
  feeds[kind][shard] ??= new ShardFeed(calls, route, kind);
  return feeds[kind][shard];
}

const entryFeedsOfHost = new WeakMap<ByteHost, Map<number, ShardFeed>>();

/** Returns a handle's feed for a history of entries, which belongs to the shard of `route`. */
export function entryFeedOf(host: ByteHost, route: string, history: number): ShardFeed {
  const feeds = entryFeedsOfHost.get(host) ?? new Map<number, ShardFeed>();
  if (!feeds.has(history)) {
    for (const [id, feed] of feeds) if (!feed.isRunning) feeds.delete(id);
    entryFeedsOfHost.set(host, feeds.set(history, new ShardFeed(KvCalls.of(host), route, 'tags', history)));
  }
  return feeds.get(history) as ShardFeed;
}

/** Waits until a shard's revision is no longer `after`. `answer` has the new revision, and never settles after `leave`. */
export function nextRevision(host: ByteHost, route: string, after: number) {
  let poll: ChangePoll | undefined;
  const answer = new Promise<{ revision: number }>((resolve, reject) => {
    const onPage = (page: ChangePage | undefined, error: unknown) => (page ? resolve(page) : reject(error));
    poll = feedOf(host, route).poll({ after, skip: 0 }, { onPage });
  });
  return { answer, leave: () => poll?.leave() };
}
