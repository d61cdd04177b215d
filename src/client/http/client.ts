/**
 * A handle on a cluster of other processes, over the client endpoints of its nodes and without the engine. What it sends to the kv machine carries an id, so it can be
 * repeated at another node until somebody answers, and takes effect once.
 *
 *   propose ─▶ node 1  ✕ no answer ─▶ node 2  ─▶ the machine knows the id: the reply of the first time
 */
import { randomBytes } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import type { ProposeOptions, ReadOptions, SessionOptions } from '../../api/options.ts';
import type { Routing } from '../../api/routing.ts';
import { SynodError } from '../../base/errors.ts';
import { encodeOnce, encodeUpgrade } from '../../machine/kv/protocol/encode.ts';
import { BESIDE_MARK_BYTES, besideMark, KV_ONCE, ONCE_ID_BYTES } from '../../machine/kv/protocol/layout.ts';
import { KV_MALFORMED } from '../../machine/kv/protocol/single-key.ts';
import type { ByteHost } from '../store/kv-calls.ts';
import { watchOf } from '../store/open.ts';
import type { Store } from '../store/types.ts';
import { type ClientTls, HttpClient } from './http-client.ts';
import { type ClientSession, openClientSession } from './kv-session.ts';
import { type MachineSession, openMachineSession, type Post } from './machine-session.ts';
import { WatchPoller } from './watch-poller.ts';

export interface ClientOptions {
  /** Endpoints of some or all nodes; several may stand in one string, with commas. */
  url: string | readonly string[];
  /** Paths of PEM files. */
  tls?: ClientTls;
  /** Made by `synod token`, for nodes that tell clients apart. */
  token?: string | undefined;
  /** Default deadline of a call, milliseconds. */
  timeout?: number;
}

const TIMEOUT_MS = 10_000;
/** How long a reply is kept for a repeated command, beyond the caller's patience. */
const KEPT_MS = 60_000;
const RETRY_MS = 50;
const CONNECTIONS = 64;
/** How long a node may keep a question for news. */
const NEWS_MS = 20_000;
/** What timers and endpoints take, with room for an answer on its way: 24 days. */
const PATIENCE_MS_MAX = 2 ** 31 - 10_000;

export class Client implements ByteHost, AsyncDisposable {
  readonly #urls: readonly URL[];
  readonly #tls: ClientTls;
  readonly #token: string | undefined;
  readonly #timeoutMs: number;
  readonly #clients = new Map<string, HttpClient>();
  /** Node that is asked first: the next one after each that gave no answer. */
  #first = 0;
  /** Of this handle; the number of the command makes it the command's. */
  readonly #id = randomBytes(ONCE_ID_BYTES);
  #commands = 0;
  #routing: Promise<Routing> | undefined;
  #isClosed = false;
  readonly #news = new WatchPoller(async (after, signal) => {
    const answer = await this.#anywhere(NEWS_MS).get(`/news?after=${after}&timeout=${NEWS_MS}`, signal);
    return JSON.parse(new TextDecoder().decode(answer)) as Record<string, number>;
  });

  constructor({ url, tls = {}, token, timeout = TIMEOUT_MS }: ClientOptions) {
    const urls = typeof url === 'string' ? url.split(',') : (url ?? []);
    if (urls.length === 0) throw new SynodError('ERR_SYNOD_CONFIG', 'url: give the address of one node at least.');
    this.#urls = urls.map((one) => urlOf(one.trim()));
    this.#tls = tls;
    this.#token = token;
    this.#timeoutMs = timeout;
  }

  /** Asked for at the first call. */
  get routing(): Promise<Routing> {
    this.#routing ??= this.#askRouting();
    return this.#routing;
  }

  async #askRouting(): Promise<Routing> {
    try {
      const answer = await this.#patiently({}, (client) => client.get('/routing'));
      return JSON.parse(new TextDecoder().decode(answer)) as Routing;
    } catch (error) {
      // The next call asks again.
      this.#routing = undefined;
      throw error;
    }
  }

  /**
   * Resolves with the machine's reply. A command of the kv machine takes effect once, however often it is sent; for a machine of one's own, and where nobody
   * answers in time, ERR_SYNOD_OUTCOME_UNKNOWN remains. `machineSession` is for commands of one's own that must be repeatable.
   */
  async propose(key: string, command: Uint8Array, options: ProposeOptions = {}): Promise<Uint8Array> {
    const { isKvBeside = false } = await this.routing;
    const isMarked = Buffer.compare(command.subarray(0, BESIDE_MARK_BYTES), besideMark()) === 0;
    const parameters = { key, ...waiting(options) };
    const { timeout = this.#timeoutMs, signal } = options;
    if (isKvBeside && !isMarked) {
      if (signal?.aborted) throw aborted();
      return this.#anywhere(timeout).post('/propose', parameters, command, signal);
    }
    const marked = (one: Uint8Array): Uint8Array => (isKvBeside ? Buffer.concat([besideMark(), one]) : one);
    const send = (one: Uint8Array): Promise<Uint8Array> => {
      const body = marked(one);
      return this.#patiently(options, (client) => client.post('/propose', parameters, body, signal));
    };
    const inner = isKvBeside ? command.subarray(BESIDE_MARK_BYTES) : command;
    // What has an id of its own is sent under it.
    const once = inner[0] === KV_ONCE ? inner : this.#once(inner, timeout);
    const reply = await send(once);
    if (reply[0] !== KV_MALFORMED || once === inner) return reply;
    // A machine that was not upgraded knows no ids yet, and has done nothing.
    if (
      await this.#isUpgraded(() =>
        this.#anywhere(timeout).post('/propose', parameters, marked(encodeUpgrade()), signal),
      )
    )
      return send(once);
    if (signal?.aborted) throw aborted();
    return this.#anywhere(timeout).post('/propose', parameters, command, signal);
  }

  /** False while some nodes are of an earlier version: until then commands go without an id. */
  async #isUpgraded(upgrade: () => Promise<Uint8Array>): Promise<boolean> {
    try {
      await upgrade();
      return true;
    } catch (error) {
      if ((error as SynodError).code === 'ERR_SYNOD_UPGRADING') return false;
      throw error;
    }
  }

  #once(command: Uint8Array, timeout: number): Uint8Array {
    const id = Uint8Array.from(this.#id);
    this.#commands += 1;
    new DataView(id.buffer).setBigUint64(0, BigInt(this.#commands), true);
    return encodeOnce(id, Math.min(KEPT_MS + patienceOf(timeout), PATIENCE_MS_MAX), command);
  }

  /** For watches: they ask for changes when there are some. */
  moved(shard: number, after: number, signal: AbortSignal): Promise<void> {
    return this.#news.wait(shard, after, signal);
  }

  /** Changes of keys as they happen: the same as `kv(client).watch(…)`, with values as strings. */
  get watch(): Store['watch'] {
    return watchOf(this);
  }

  /** A session to the shard of `key` that outlives this process; with a `token`, the one that it names goes on. */
  session(options?: SessionOptions): Promise<ClientSession> {
    return openClientSession(this, options);
  }

  /** A session for numbered commands of any machine to the shard of `key`: each takes effect once, at whichever nodes it is repeated. */
  machineSession(options?: SessionOptions): Promise<MachineSession> {
    const post: Post = (path, parameters, body, calling = {}) =>
      this.#patiently(calling, (client) =>
        client.post(path, { ...parameters, ...waiting(calling) }, body, calling.signal),
      );
    return openMachineSession(post, options);
  }

  async read(key: string, query: Uint8Array, options: ReadOptions = {}): Promise<Uint8Array> {
    // What one node has answered another one may not have heard of yet.
    const isAnywhere = options.consistency === 'session' && this.#urls.length > 1;
    const consistency = isAnywhere ? 'linearizable' : options.consistency;
    const parameters = { key, consistency, ...waiting(options) };
    return this.#patiently(options, (client) => client.query('/read', parameters, query, options.signal));
  }

  /**
   * Sends again until somebody answers, or the caller's time is over. Once the outcome of one attempt is unknown, no later refusal says that nothing was
   * done.
   */
  async #patiently(options: ProposeOptions, send: (client: HttpClient) => Promise<Uint8Array>): Promise<Uint8Array> {
    const { timeout = this.#timeoutMs, signal } = options;
    const deadline = performance.now() + timeout;
    let doubt: SynodError | undefined;
    for (;;) {
      if (signal?.aborted) throw doubt ?? aborted();
      try {
        // One that is silent must leave time for the others.
        return await send(this.#anywhere((deadline - performance.now()) / this.#urls.length));
      } catch (error) {
        const { code, retryable } = error as SynodError;
        // It was applied: that ends all doubt.
        if (code === 'ERR_SYNOD_REPLY_EVICTED') throw error;
        this.#first = (this.#first + 1) % this.#urls.length;
        if (code === 'ERR_SYNOD_OUTCOME_UNKNOWN') doubt = error as SynodError;
        else if (!retryable) throw doubt ?? error;
        if (signal?.aborted) continue;
        if (performance.now() + RETRY_MS >= deadline) throw doubt ?? error;
        await pause(RETRY_MS);
      }
    }
  }

  /** Connections are kept per first node and deadline in seconds, so that they serve many calls. */
  #anywhere(timeout: number): HttpClient {
    if (this.#isClosed) throw new SynodError('ERR_SYNOD_CLOSED', 'The client is closed: open another.');
    const seconds = Math.ceil(patienceOf(timeout) / 1000);
    const first = this.#first;
    const urls = [...this.#urls.slice(first), ...this.#urls.slice(0, first)];
    const [tls, token, name] = [this.#tls, this.#token, `${first} ${seconds}`];
    const options = { urls, timeoutMs: 1000 * seconds, tls, token, connections: CONNECTIONS };
    const client = this.#clients.get(name) ?? new HttpClient(options);
    this.#clients.set(name, client);
    return client;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const client of this.#clients.values()) client.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

const patienceOf = (timeout: number): number => Math.min(Math.max(1, Math.ceil(timeout)), PATIENCE_MS_MAX);

const waiting = ({ timeout }: ProposeOptions): { timeout: number | undefined } => ({
  timeout: timeout === undefined ? undefined : patienceOf(timeout),
});

const aborted = (): SynodError => new SynodError('ERR_SYNOD_ABORTED', 'Aborted: nothing was done.');

function urlOf(text: string): URL {
  try {
    const url = new URL(text);
    if (url.protocol === 'http:' || url.protocol === 'https:') return url;
  } catch {}
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `url: ${JSON.stringify(text)} is no address, such as http://127.0.0.1:7201.`,
  );
}

/** A handle on a cluster of other processes, by the client endpoints of its nodes. Opens at the first call. */
export function openClient(options: ClientOptions): Client {
  return new Client(options);
}
