/**
 * Runs jobs of one shard in order, as optimistic transactions. It reads their keys at the local replica, lets the script
 * thread compute the writes, and commits them if nothing that was read has changed. The commit is the linearization
 * point, so the first read may be stale.
 *
 * The node nearest to the leader would win every race for a hot key. A batch that loses twice therefore claims the key's
 * turn: a reserved key that makes the commits of other batches fail until this one has committed.
 */
import { createHash } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import type { SynodError } from '../../../base/errors.ts';
import { REPLY_BYTES_MAX } from '../../../base/limits.ts';
import { type Keyspace, recipeKeys } from '../../../store/keyspace.ts';
import { type AtomicAnswer, type ItemResult, readInspection } from '../../../wire/kv/decode.ts';
import { type Item, item } from '../../../wire/kv/encode.ts';
import { KV_OK } from '../../../wire/kv/single-key.ts';
import { shardOfStored } from '../key-routing.ts';
import type { ReadPath, RedisBackend } from '../redis-backend.ts';
import { CommandError, errorLine, errorReply, isReplyTooLarge, TooLarge } from '../replies.ts';
import { absent, guarded, isOk } from '../string-commands.ts';
import type { ScriptCache } from './cache.ts';
import type { Entry, Job, Outcome, Write } from './protocol.ts';
import type { ScriptThread } from './thread.ts';

/** A job with the stored keys that it names. `answer` is called once. */
export interface Request {
  job: Job;
  keys: string[];
  discoveries?: number;
  arrivedMs: number;
  /** True if the client may have closed its connection. */
  isGone(): boolean;
  answer(reply: string): void;
}

export interface BatchContext {
  backend: RedisBackend;
  thread: ScriptThread;
  cache: ScriptCache;
}

type Done = Extract<Outcome, { kind: 'done' }>;

/** The reply to a script that was dropped because its client had left. */
export const ABANDONED = errorLine(
  'TRYAGAIN the connection was closed before the script could commit, and nothing was changed',
);

/** A script whose client has left still commits within this time, so that a client may send one and close at once. */
const ABANDONED_AFTER_MS = 1000;
/** How often a job may be run again because it has read keys that it did not name. */
const DISCOVERIES_MAX = 16;
const LOSSES_BEFORE_CLAIM = 2;
/** How long the turn of a node that has failed delays the others. */
const TURN_MS = 1000;
/** The most keys of one commit whose turn is checked or claimed. */
const TURNS_MAX = 64;
const TURN_WAIT_MS = 1;
const NO_EXPIRY = { expiry: 0, remainingMs: -1 };
const NOTHING = new Uint8Array(0);

/** The keys of the turns in each shard, by the shard's routing key. */
const turnKeys = new Map<string, Keyspace>();

const bytesOf = (key: string): Buffer => Buffer.from(key, 'latin1');

export class Batch {
  readonly #context: BatchContext;
  readonly #requests: Request[];
  readonly #deadline: number;
  #shard: number | undefined;
  /** The number of requests that one attempt takes. It is halved whenever they do not fit together. */
  #size = Number.POSITIVE_INFINITY;
  #path: ReadPath = 'session';
  #losses = 0;
  /** The keys that made the last commit fail, and the turns that this batch holds. */
  #contested: string[] = [];
  #turns: Uint8Array[] = [];
  #isWriting = false;

  constructor(context: BatchContext, shard: number | undefined, requests: Request[], deadline: number) {
    this.#context = context;
    this.#shard = shard;
    this.#requests = requests;
    this.#deadline = deadline;
  }

  /** Answers every request, and never rejects. */
  async run(): Promise<void> {
    while (this.#requests.length > 0) {
      const requests = this.#requests.slice(0, this.#size);
      try {
        this.#isWriting = false;
        if (performance.now() > this.#deadline)
          throw new CommandError('TRYAGAIN the script did not get its turn in time, and nothing was changed');
        await this.#attempt(requests);
      } catch (error) {
        // The engine has dropped the commit instead of sending it late. The other scripts run again.
        if ((error as SynodError).code === 'ERR_SYNOD_ABORTED' && this.#dropAbandoned(0)) continue;
        const isSizeError = error instanceof TooLarge || (error as SynodError).code === 'ERR_SYNOD_STATE_FULL';
        if (isSizeError && requests.length > 1) this.#size = requests.length >> 1;
        else this.#finish(0, new Array(requests.length).fill(errorReply(error, this.#isWriting)));
      }
    }
    // A script may claim a turn and then find nothing to write. If this deletion fails, the turn expires.
    if (this.#turns.length > 0) await this.#send('log', [], this.#turns.map(item.delete)).catch(() => {});
  }

  #finish(from: number, replies: string[]): void {
    for (const [i, request] of this.#requests.splice(from, replies.length).entries()) request.answer(replies[i]);
  }

  /** Answers the requests whose clients have left and that have waited for `afterMs`. Returns true if there were any. */
  #dropAbandoned(afterMs: number): boolean {
    const { length } = this.#requests;
    for (let i = length - 1; i >= 0; i--) {
      const { isGone, arrivedMs } = this.#requests[i];
      if (isGone() && performance.now() - arrivedMs >= afterMs) this.#finish(i, [ABANDONED]);
    }
    return this.#requests.length < length;
  }

  async #attempt(requests: Request[]): Promise<void> {
    const { backend, thread, cache } = this.#context;
    const jobs = requests.map(({ job }) => job);
    if (jobs.some((job) => cache.needsClock(job))) this.#path = 'log';
    const entries = await this.#read([...new Set(requests.flatMap(({ keys }) => keys))]);
    const [{ routing, payloadBytesMax }, hasClock] = [backend, this.#path === 'log'];
    const outcome = await thread.run({ jobs, entries, hasClock, shard: this.#shard, routing, payloadBytesMax });
    if (outcome.kind === 'failed') {
      this.#finish(outcome.index, [errorLine(`${outcome.message}; nothing was written`)]);
    } else if (outcome.kind === 'incomplete') {
      this.#shard = outcome.shard;
      this.#complete(outcome);
    } else if (outcome.writes.length > 0 && this.#dropAbandoned(ABANDONED_AFTER_MS)) {
      return;
    } else if (await this.#commit(outcome, entries)) {
      for (const sha of outcome.unloadable) cache.delete(sha);
      this.#finish(0, outcome.replies);
    }
  }

  #complete({ index, missing, needsClock }: Extract<Outcome, { kind: 'incomplete' }>): void {
    const request = this.#requests[index];
    request.keys = [...request.keys, ...missing];
    if (needsClock) {
      this.#path = 'log';
      this.#context.cache.noteClock(request.job);
    }
    request.discoveries = (request.discoveries ?? 0) + 1;
    if (request.discoveries > DISCOVERIES_MAX)
      this.#finish(index, [errorLine('ERR the script keeps reading further keys; pass them in KEYS')]);
  }

  async #read(keys: string[]): Promise<Map<string, Entry>> {
    const entries = new Map<string, Entry>();
    if (keys.length === 0) return entries;
    const hasClock = this.#path === 'log';
    const results = await this.#fetch(keys.map(bytesOf), hasClock).catch((error: SynodError) => {
      if (!isReplyTooLarge(error)) throw error;
      throw new TooLarge(`ERR the keys of the script hold more than ${REPLY_BYTES_MAX} bytes`);
    });
    for (const [i, key] of keys.entries()) {
      const found = results[i];
      const { expiry, remainingMs } = hasClock && isOk(found) ? readInspection(results[keys.length + i]) : NO_EXPIRY;
      entries.set(key, { value: isOk(found) ? found.value : undefined, revision: found.revision, expiry, remainingMs });
    }
    return entries;
  }

  /** Returns the values, followed by the expiries if `hasClock`. A plain get can be answered without a thread switch. */
  async #fetch(keys: Buffer[], hasClock: boolean): Promise<ItemResult[]> {
    const { backend } = this.#context;
    if (keys.length === 1 && this.#path === 'session')
      return [await backend.getLocally(this.#shard as number, keys[0])];
    const operations = [...keys.map((key) => item.get(key)), ...(hasClock ? keys.map((key) => item.inspect(key)) : [])];
    return (await this.#send(this.#path, [], operations)).results;
  }

  /** Returns false if the outcome is based on entries that have changed, or another batch has the turn. */
  async #commit({ reads, writes }: Done, entries: Map<string, Entry>): Promise<boolean> {
    const checked: string[] = [];
    const checks = reads.flatMap((name) => {
      const [key, { revision, expiry }] = [bytesOf(name), entries.get(name) as Entry];
      checked.push(name);
      if (this.#path !== 'log') return [item.revision(key, revision)];
      checked.push(name);
      return [item.revision(key, revision), item.expiryIs(key, expiry)];
    });
    if (writes.length === 0) {
      if (reads.length === 0 || this.#path !== 'session') return true;
      if ((await this.#send('linearizable', checks, [])).status === KV_OK) return true;
      this.#path = 'linearizable';
      return false;
    }
    this.#shard ??= shardOfStored(bytesOf(writes[0][0]), this.#context.backend.routing);
    const turnsOf = (keys: string[]): Uint8Array[] => keys.slice(0, TURNS_MAX).map((key) => this.#turnKey(key));
    // The holder of a turn ignores all others, so that two batches cannot wait for each other.
    const isHolder = this.#turns.length > 0;
    if (!isHolder) checks.push(...turnsOf(writes.map(([key]) => key)).map(absent));
    // Deletions claim no turn, because they must also work when the shard is full.
    const isClaiming = this.#losses >= LOSSES_BEFORE_CLAIM && writes.some(([, value]) => value);
    const wanted = turnsOf(isClaiming && !isHolder ? this.#contested : []);
    const claim = guarded(
      wanted.map(absent),
      wanted.map((turn) => item.put(turn, NOTHING, TURN_MS)),
    );
    // The holder gives up its turn even if it loses, which it can only to plain commands.
    const release = this.#turns.map(item.delete);
    const operations = [...writes.map(toItem), ...release];
    this.#isWriting = true;
    const answer = await this.#send('log', checks, operations, [...release, ...claim]).catch(asUnknownIfEvicted);
    this.#isWriting = false;
    if (answer.status === KV_OK) {
      [this.#turns, this.#losses] = [[], 0];
      return true;
    }
    this.#losses += 1;
    const hasClaimed = wanted.length > 0 && isOk(answer.results[answer.results.length - 1]);
    this.#turns = hasClaimed ? wanted : [];
    this.#contested = [...new Set(answer.failed.map((i) => checked[i] ?? writes[i - checked.length][0]))];
    if (!hasClaimed && answer.failed.some((i) => i >= checked.length)) await pause(TURN_WAIT_MS);
    return false;
  }

  #turnKey(key: string): Uint8Array {
    const route = this.#context.backend.routeOf(this.#shard as number);
    const keys = turnKeys.get(route) ?? recipeKeys('turn', route);
    turnKeys.set(route, keys);
    return keys.encode(key.length <= 64 ? key : createHash('sha1').update(key).digest('hex'));
  }

  #send(path: ReadPath, checks: Item[], operations: Item[], others: Item[] = []): Promise<AtomicAnswer> {
    const isGone = this.#isWriting ? () => this.#requests.some((request) => request.isGone()) : undefined;
    return this.#context.backend.transact(this.#shard as number, path, checks, operations, others, isGone);
  }
}

/** Only its reply tells whether a commit passed its checks, so without it the script must not be reported as applied. */
function asUnknownIfEvicted(error: SynodError): never {
  if (error.code !== 'ERR_SYNOD_REPLY_EVICTED') throw error;
  throw new CommandError(
    'UNKNOWN the script may or may not have taken effect, because the reply to its commit was lost',
  );
}

function toItem([name, value, ttl]: Write): Item {
  const key = bytesOf(name);
  if (value === undefined) return item.touch(key, ttl);
  return value === null ? item.delete(key) : item.put(key, value, ttl);
}
