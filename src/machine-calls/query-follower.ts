/**
 * Follows the answer to a query of a store-backed machine, once for all equal subscriptions of a handle. The machine's data
 * is stored under `{routing key}`. Each reply names the other routing keys and the ranges of indexes that the query has
 * read (wire/subscription-protocol).
 *
 *   the shard's revision ─▶ read ─▶ reply, unless equal ─▶ wait for a change of the data read, after that revision ─┐
 *                            ▲──────────────────────────── the revision at which the change was seen ◀─────────────┘
 *
 * Each read reflects every write that was acknowledged when it joined the queue (query-runs.ts), which is after its
 * revision is known. No answer therefore goes backward, and no change is missed.
 * A deployment also ends the wait, because other code may give another answer, or read other data.
 * It waits or reads only while a subscription waits, and gives each only the reply to a query that was sent after it had
 * asked. A slow consumer therefore gets the newest answer, and nothing is buffered.
 */

import { setTimeout as pause } from 'node:timers/promises';
import { BYTES_RECEIVER, callQuery, persistent, senderOf } from '../api/calls.ts';
import { onAbort } from '../api/deadline.ts';
import { toStored } from '../api/partitions.ts';
import { type Routing, tagOf } from '../api/routing.ts';
import { binaryText } from '../base/binary-text.ts';
import { type ChangePage, type ChangePoll, entryFeedOf, feedOf, type ShardFeed } from '../store/change-feed.ts';
import { inHandleContext } from '../store/handle-context.ts';
import { type KvCalls, localRead } from '../store/kv-calls.ts';
import { type IndexedRange, indexedRange } from '../store/range-index.ts';
import { isRerouted } from '../store/rerouting.ts';
import { isPassing, retry, retryDelayMs } from '../store/retrying.ts';
import { rangeOfTag, rangeOfTagPrefix } from '../store/tag-changes.ts';
import { KV_OK } from '../wire/kv/single-key.ts';
import { readFollowed, toFollowQuery } from '../wire/subscription-protocol.ts';
import { TYPED_INDEX_PENDING, type TypedProtocol } from '../wire/typed-protocol.ts';
import { type DeployedHost, onDeployment } from './deployment-watch.ts';
import { QueryRuns } from './query-runs.ts';

export interface EncodedQuery {
  protocol: TypedProtocol;
  payload: Uint8Array;
}

/** A revision of the key's shard, and the routing that selected the shard. */
interface Position {
  revision: number;
  routing: Routing;
}

/** The reply to a query, and what can change it. */
interface Answer {
  reply: Uint8Array;
  /** The host's number from before the query was sent. */
  deployment: number | undefined;
  tags: IndexedRange[];
  /** The ranges of entries that the query has read at `revision`, and the tags of their kinds. */
  indexes?: { history: number; revision: number; entries: IndexedRange[]; kinds: IndexedRange[] };
}

/** A subscription that waits for a reply other than `last`. */
export interface Waiter {
  last: Uint8Array | undefined;
  resolve(reply: Uint8Array): void;
  reject(error: unknown): void;
}

/** By handle, the followers that have waiters. */
const followersOfCalls = new WeakMap<KvCalls, Map<string, QueryFollower>>();
/** A feed of tags stands for its handle and shard. */
const runsOfFeed = new WeakMap<ShardFeed, QueryRuns<Answer>>();
const READ_OPTIONS = persistent();
const LOCAL_OPTIONS = localRead(READ_OPTIONS);
/** Without a reason, `abort()` would create an error and capture a stack trace, which is slow. */
const ENDED = 'ended';

const isNew = (reply: Uint8Array, last: Uint8Array | undefined): boolean =>
  reply !== last && (last === undefined || Buffer.compare(reply, last) !== 0);

export class QueryFollower {
  readonly #calls: KvCalls;
  readonly #key: string;
  readonly #query: EncodedQuery;
  readonly #id: string;
  readonly #own: IndexedRange;
  readonly #active: Map<string, QueryFollower>;
  /** Each waiter, and its number in the order of arrival. */
  readonly #waiters = new Map<Waiter, number>();
  #arrivals = 0;
  /** The waiters up to this number get the outcome of the current step. */
  #served = 0;
  #position: Position | undefined;
  #answer: Answer | undefined;
  /** Ends the current step once its last waiter has left. */
  #ending: AbortController | undefined;
  #wake: (() => void) | undefined;

  constructor(calls: KvCalls, key: string, query: EncodedQuery) {
    this.#calls = calls;
    this.#key = key;
    this.#query = query;
    this.#id = `${key}\0${binaryText(query.payload)}`;
    this.#own = rangeOfTag(query.protocol.isPartitioned ? toStored(key) : tagOf(key));
    this.#active = followersOfCalls.get(calls) ?? new Map();
    followersOfCalls.set(calls, this.#active);
  }

  /** Adds a waiter to this follower, or to an equal one that is active, and returns that follower. */
  join(waiter: Waiter): QueryFollower {
    const active = this.#active.get(this.#id);
    if (active !== undefined && active !== this) return active.join(waiter);
    this.#waiters.set(waiter, ++this.#arrivals);
    const isBehind = this.#answer === undefined || isNew(this.#answer.reply, waiter.last);
    if (active === undefined) {
      // After a read from an old position, the changes that it already reflects would cause another.
      if (isBehind) this.#position = undefined;
      this.#active.set(this.#id, this);
      void inHandleContext(this.#calls.host, () => this.#follow());
    } else if (isBehind) this.#wake?.();
    return this;
  }

  leave(waiter: Waiter): void {
    if (!this.#waiters.delete(waiter) || this.#waiters.size > 0) return;
    this.#active.delete(this.#id);
    this.#wake?.();
    this.#ending?.abort(ENDED);
    this.#ending = undefined;
    this.#position = undefined;
  }

  async #follow(): Promise<void> {
    if (this.#ending === undefined) {
      this.#ending = new AbortController();
      // This keeps the event listener that all waits share. Adding and removing it for each would be slow.
      onAbort(this.#ending.signal, () => {});
    }
    const { signal } = this.#ending;
    do {
      try {
        this.#served = Number.POSITIVE_INFINITY;
        let position = this.#position;
        if (position !== undefined && this.#answer !== undefined && this.#allHave(this.#answer.reply))
          position = await this.#awaitChange(position, this.#answer);
        if (!signal.aborted) position ??= await retry(this.#calls, () => this.#locate(signal), { signal });
        if (signal.aborted) return;
        const answer = await retry(this.#calls, () => this.#ask(signal), { signal });
        if (signal.aborted) return;
        this.#position = position;
        this.#deliver(answer);
      } catch (error) {
        if (signal.aborted) return;
        this.#fail(error);
        if (isPassing(error) && this.#waiters.size > 0)
          await pause(retryDelayMs(error), undefined, { signal }).catch(() => {});
        if (signal.aborted) return;
      }
    } while (this.#waiters.size > 0);
    this.#active.delete(this.#id);
  }

  #deliver(answer: Answer): void {
    this.#answer = answer;
    for (const [waiter, number] of this.#waiters) {
      if (number > this.#served || !isNew(answer.reply, waiter.last)) continue;
      this.#waiters.delete(waiter);
      waiter.resolve(answer.reply);
    }
  }

  /** `retry` throws a transient error only for suspect settings, which a subscription outlasts once it has had an answer. */
  #fail(error: unknown): void {
    this.#position = undefined;
    for (const [waiter, number] of this.#waiters) {
      if (isPassing(error) ? waiter.last !== undefined : number > this.#served) continue;
      this.#waiters.delete(waiter);
      waiter.reject(error);
    }
  }

  #allHave(reply: Uint8Array): boolean {
    for (const { last } of this.#waiters.keys()) if (isNew(reply, last)) return false;
    return true;
  }

  #ask(signal: AbortSignal): Promise<Answer> {
    const asked = this.#arrivals;
    const send = (isConfirmed: boolean): Promise<Answer> => {
      this.#served = this.#arrivals;
      // The queue does not know of the waiters that have arrived since.
      return this.#read(isConfirmed && this.#arrivals === asked);
    };
    return this.#runs().ask(send, signal);
  }

  /** The routing must be known. */
  #runs(): QueryRuns<Answer> {
    const feed = feedOf(this.#calls.host, this.#key, 'tags');
    if (!runsOfFeed.has(feed)) runsOfFeed.set(feed, new QueryRuns(this.#calls));
    return runsOfFeed.get(feed) as QueryRuns<Answer>;
  }

  async #read(isConfirmed: boolean): Promise<Answer> {
    const { protocol, payload } = this.#query;
    const options = isConfirmed && this.#calls.prefersLocalRead(this.#key) ? LOCAL_OPTIONS : READ_OPTIONS;
    const ask = (bytes: Uint8Array) => callQuery(senderOf(this.#calls.host), this.#key, bytes, BYTES_RECEIVER, options);
    const deployment = (this.#calls.host as DeployedHost).deployment?.();
    const answer = await ask(toFollowQuery(payload));
    // This throws a transient error, so the subscription outlasts the build of an index.
    if (answer[0] === TYPED_INDEX_PENDING) protocol.decodeReply(answer);
    const { reply, keys, prefixes, entries } = readFollowed(answer);
    const tags = [this.#own, ...keys.map(rangeOfTag)];
    const kinds = prefixes.map(rangeOfTagPrefix);
    if (entries === undefined) return { reply, deployment, tags: [...tags, ...kinds] };
    const [history, revision, bounds] = entries;
    const ranges = bounds.map(([from, to]) =>
      indexedRange({ from: Buffer.from(from, 'base64'), to: Buffer.from(to, 'base64') }),
    );
    return { reply, deployment, tags, indexes: { history, revision, entries: ranges, kinds } };
  }

  async #locate(signal: AbortSignal): Promise<Position> {
    const { host } = this.#calls;
    for (;;) {
      const routing = await this.#calls.routing();
      const revision = await feedOf(host, this.#key, 'tags').currentRevision(() => signal.aborted);
      // After a resharding, the feed's query may have reached a shard that does not hold the key.
      if (!isRerouted(host, routing)) return { revision, routing };
    }
  }

  /** Resolves when an answer may have changed or `#wake` is called, with the new position unless it must be found again. */
  #awaitChange({ revision, routing }: Position, { deployment, tags, indexes }: Answer): Promise<Position | undefined> {
    const { host } = this.#calls;
    if (isRerouted(host, routing)) return Promise.resolve(undefined);
    return new Promise((resolve, reject) => {
      const polls: ChangePoll[] = [];
      const end = (reached?: number): void => {
        this.#wake = undefined;
        stopListening();
        for (const poll of polls) poll.leave();
        resolve(reached === undefined ? undefined : { revision: reached, routing });
      };
      const onPage = (page: ChangePage | undefined, error: unknown): void => {
        if (page === undefined) reject(error);
        // The next read reflects all changes up to the shard's revision, also those that the page had no room for.
        end(page?.status === KV_OK ? page.revision : undefined);
      };
      const stopListening = onDeployment(host as DeployedHost, deployment, end);
      const poll = (feed: ShardFeed, after: number, ranges: IndexedRange[], entries?: IndexedRange[]) =>
        polls.push(feed.poll({ after, skip: 0 }, { ranges, entries, isPatient: true, onPage }));
      poll(feedOf(host, this.#key, 'tags'), revision, tags);
      if (indexes !== undefined)
        poll(entryFeedOf(host, this.#key, indexes.history), indexes.revision, indexes.kinds, indexes.entries);
      this.#wake = () => end(polls[0].position.after);
    });
  }
}
