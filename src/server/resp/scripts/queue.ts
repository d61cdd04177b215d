/**
 * Orders the scripts of a node by key. Scripts that share a key would make each other's commits fail, so they wait for
 * each other in arrival order. Those that arrive meanwhile form the next batch, and share one commit.
 */
import { InFlightMap } from '../../../base/in-flight-map.ts';
import type { RespContext } from '../context.ts';
import type { RedisBackend } from '../redis-backend.ts';
import { Batch, type BatchContext, type Request } from './batch.ts';
import { ScriptCache } from './cache.ts';
import { ScriptThread } from './thread.ts';

/** Requests join a waiting batch only up to this number. */
const BATCH_REQUESTS_MAX = 256;
/** The batches of one shard that run at once. Each holds the values of its keys, at most 1 MiB. */
const RUNNING_MAX = 64;

interface Entry {
  shard: number | undefined;
  requests: Request[];
  keys: string[];
  deadline: number;
  isStarted: boolean;
  /** The number of earlier batches that share a key with this one, and the later batches that wait for this one. */
  blockers: number;
  followers: Entry[];
}

export class ScriptQueue {
  readonly cache = new ScriptCache();
  readonly #context: BatchContext;
  readonly #timeoutMs: number;
  /** The newest batch that uses each stored key. */
  readonly #last = new InFlightMap<string, Entry>();
  readonly #shards = new Map<number | undefined, { running: number; ready: Entry[] }>();

  constructor({ limits, timeoutMs }: RespContext, backend: RedisBackend) {
    this.#context = { backend, thread: new ScriptThread(limits.scriptMs), cache: this.cache };
    this.#timeoutMs = timeoutMs || Number.POSITIVE_INFINITY;
  }

  /** Runs the requests in order. `shard` is undefined for a single request that names no key. */
  submit(shard: number | undefined, requests: Request[]): void {
    const keys = requests.flatMap((request) => request.keys);
    const earlier = new Set(keys.flatMap((key) => this.#last.get(key) ?? []));
    let [entry] = earlier;
    if (earlier.size !== 1 || entry.isStarted || entry.requests.length + requests.length > BATCH_REQUESTS_MAX) {
      const deadline = performance.now() + this.#timeoutMs;
      entry = { shard, requests: [], keys: [], deadline, isStarted: false, blockers: earlier.size, followers: [] };
      for (const { followers } of earlier) followers.push(entry);
    }
    entry.requests.push(...requests);
    for (const key of keys) {
      if (this.#last.get(key) !== entry) entry.keys.push(key);
      this.#last.set(key, entry);
    }
    if (earlier.size === 0) this.#start(entry);
  }

  close(): Promise<void> {
    return this.#context.thread.close();
  }

  #start(entry: Entry): void {
    const shard = this.#shards.get(entry.shard) ?? { running: 0, ready: [] };
    this.#shards.set(entry.shard, shard);
    if (shard.running === RUNNING_MAX) {
      shard.ready.push(entry);
      return;
    }
    shard.running += 1;
    entry.isStarted = true;
    void new Batch(this.#context, entry.shard, entry.requests, entry.deadline).run().then(() => {
      shard.running -= 1;
      for (const key of entry.keys) if (this.#last.get(key) === entry) this.#last.delete(key);
      const next = shard.ready.shift();
      if (next !== undefined) this.#start(next);
      for (const follower of entry.followers) if (--follower.blockers === 0) this.#start(follower);
    });
  }
}
