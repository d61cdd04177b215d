/**
 * A handle on a cluster that runs in other processes. It uses the nodes' client endpoints and does not load the engine.
 * Each kv command carries an id, so it can be repeated at another node; the machine answers a repeat from its record.
 */
import { randomBytes } from 'node:crypto';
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
import { TIMEOUT_MS_MAX } from './node-pool.ts';
import { WatchPoller } from './watch-poller.ts';

export interface ClientOptions {
  /** The client endpoints of some or all nodes, as an array or separated by commas. A path prefix is kept. */
  url: string | readonly string[];
  /** Paths of PEM files, for `https:` URLs. */
  tls?: ClientTls;
  /** A token from `synod token`, for nodes with `client.access`. Surrounding white space is ignored. */
  token?: string | undefined;
  /** The default deadline of a call in milliseconds, including all retries. Default: 10,000. */
  timeout?: number;
}

const TIMEOUT_MS = 10_000;
/** How long the machine keeps a reply for a repeated command, beyond the call's deadline. */
const KEPT_MS = 60_000;
const CONNECTIONS = 64;
/** How long a node may hold a long poll. It bounds the time in which watches notice a paused or cut-off node. */
const NEWS_MS = 2000;
const MARK = besideMark();

const parse = <T>(bytes: Uint8Array): T => JSON.parse(new TextDecoder().decode(bytes)) as T;

/** The limits of one call, shared by all the requests that it makes. */
interface Limits {
  deadline: number;
  signal: AbortSignal | undefined;
}

export class Client implements ByteHost, AsyncDisposable {
  readonly #http: HttpClient;
  readonly #timeoutMs: number;
  /** Random. A command's id is this value with the command's number in the first 8 bytes. */
  readonly #id = randomBytes(ONCE_ID_BYTES);
  #commands = 0;
  #routing: Routing | undefined;
  #routingRequest: Promise<Routing> | undefined;
  readonly #news = new WatchPoller((after, signal) => this.#poll(after, signal));

  constructor({ url, tls = {}, token, timeout = TIMEOUT_MS }: ClientOptions) {
    const texts = typeof url === 'string' ? url.split(',') : (url ?? []);
    if (texts.length === 0) throw new SynodError('ERR_SYNOD_CONFIG', 'url: pass the address of at least one node.');
    const urls = texts.map((text) => parseUrl(String(text).trim()));
    this.#timeoutMs = checkTimeout(timeout);
    this.#http = new HttpClient({ urls, timeoutMs: timeout, tls, token: checkToken(token), connections: CONNECTIONS });
  }

  /** How keys map to shards. It is a promise until a node has answered. */
  get routing(): Routing | Promise<Routing> {
    if (this.#routing !== undefined) return this.#routing;
    this.#routingRequest ??= this.#fetchRouting(this.#limits({})).finally(() => {
      this.#routingRequest = undefined;
    });
    return this.#routingRequest;
  }

  async #fetchRouting(limits: Limits): Promise<Routing> {
    const answer = await this.#http.send({ method: 'GET', kind: 'read', path: '/routing', ...remaining(limits) });
    this.#routing ??= parse<Routing>(answer);
    return this.#routing;
  }

  /**
   * Replicates a command in the shard of `key` and resolves with the machine's reply. A kv command is repeated at other
   * nodes under one id. A command for your own machine is not repeated; use `machineSession` for that.
   *
   * @throws {SynodError} `ERR_SYNOD_OUTCOME_UNKNOWN`: the command may have been applied, or may be applied later.
   */
  async propose(key: string, command: Uint8Array, options: ProposeOptions = {}): Promise<Uint8Array> {
    const limits = this.#limits(options);
    const { isKvBeside = false } = this.#routing ?? (await this.#fetchRouting(limits));
    const send = (kind: 'write' | 'idempotent', body: Uint8Array) =>
      this.#post(kind, '/propose', { key }, body, limits);
    if (isKvBeside && Buffer.compare(command.subarray(0, BESIDE_MARK_BYTES), MARK) !== 0) return send('write', command);
    const marked = (one: Uint8Array): Uint8Array => (isKvBeside ? Buffer.concat([MARK, one]) : one);
    const inner = isKvBeside ? command.subarray(BESIDE_MARK_BYTES) : command;
    const once = inner[0] === KV_ONCE ? inner : this.#withId(inner, limits);
    const reply = await send('idempotent', marked(once));
    if (reply[0] !== KV_MALFORMED || once === inner) return reply;
    // A machine that has not been upgraded knows no ids and has done nothing. Repeating the upgrade is harmless.
    try {
      await this.#post('read', '/propose', { key }, marked(encodeUpgrade()), limits);
    } catch (error) {
      // While some nodes run an earlier version, commands go without an id.
      if ((error as SynodError).code === 'ERR_SYNOD_UPGRADING') return send('write', command);
      throw error;
    }
    return send('idempotent', marked(once));
  }

  #withId(command: Uint8Array, { deadline }: Limits): Uint8Array {
    const id = Uint8Array.from(this.#id);
    this.#commands += 1;
    new DataView(id.buffer).setBigUint64(0, BigInt(this.#commands), true);
    return encodeOnce(id, Math.min(KEPT_MS + Math.ceil(deadline - performance.now()), TIMEOUT_MS_MAX), command);
  }

  /** Used by watches. Resolves when the shard's revision may be above `after`, or when `signal` is aborted. */
  moved(shard: number, after: number, signal: AbortSignal): Promise<void> {
    return this.#news.wait(shard, after, signal);
  }

  async #poll(after: string, signal: AbortSignal): Promise<Record<string, number>> {
    const request = { method: 'GET', kind: 'read', signal, isSinglePass: true, timeoutMs: TIMEOUT_MS } as const;
    const parameters = { after, timeout: NEWS_MS };
    const answer = await this.#http.send({ ...request, path: '/news', parameters, holdMs: NEWS_MS });
    const news = parse<Record<string, number>>(answer);
    // A node that is cut off or removed also reports nothing new. Its readiness shows the difference.
    if (Object.keys(news).length === 0) await this.#http.findReadyNode();
    return news;
  }

  /** Watches keys with string values. The same as `kv(client).watch(…)`. */
  get watch(): Store['watch'] {
    return watchOf(this);
  }

  /** Opens a session for kv commands to the shard of `key` that outlives this process. A `token` resumes one. */
  session(options?: SessionOptions): Promise<ClientSession> {
    return openClientSession(this, options);
  }

  /** Opens a session for numbered commands of any machine. Each number takes effect once, at whichever node. */
  machineSession(options?: SessionOptions): Promise<MachineSession> {
    const post: Post = async (path, parameters, body, calling = {}) =>
      this.#post('idempotent', path, parameters, body, this.#limits(calling));
    return openMachineSession(post, options);
  }

  /** Runs a query in the shard of `key`. With several URLs, a `session` read is linearizable, because a node may lag. */
  async read(key: string, query: Uint8Array, options: ReadOptions = {}): Promise<Uint8Array> {
    const mayLag = options.consistency === 'session' && this.#http.pool.nodes.length > 1;
    const consistency = mayLag ? 'linearizable' : options.consistency;
    return this.#post('read', '/read', { key, consistency }, query, this.#limits(options));
  }

  #post(
    kind: 'read' | 'idempotent' | 'write',
    path: string,
    parameters: Record<string, string | number | undefined>,
    body: Uint8Array,
    limits: Limits,
  ): Promise<Uint8Array> {
    return this.#http.send({ method: 'POST', kind, path, parameters, body, passesTimeout: true, ...remaining(limits) });
  }

  #limits({ timeout, signal }: ProposeOptions): Limits {
    return { deadline: performance.now() + checkTimeout(timeout ?? this.#timeoutMs), signal };
  }

  /** Ends all calls, watches and connections. A write that was already sent rejects with an unknown outcome. */
  async close(): Promise<void> {
    this.#http.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

const remaining = ({ deadline, signal }: Limits) => ({ timeoutMs: Math.ceil(deadline - performance.now()), signal });

/** As for an embedded handle, 0 means no deadline. */
function checkTimeout(timeout: number): number {
  if (typeof timeout === 'number' && !Number.isNaN(timeout)) return Math.min(timeout || TIMEOUT_MS_MAX, TIMEOUT_MS_MAX);
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `Invalid timeout: expected a number of milliseconds, got ${String(timeout)}.`,
  );
}

function checkToken(token: string | undefined): string | undefined {
  const trimmed = String(token ?? '').trim();
  if (/^[\x21-\x7e]*$/.test(trimmed)) return trimmed || undefined;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    'Invalid token: expected the single line that `synod token` printed or saved.',
  );
}

function parseUrl(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol === 'http:' || url?.protocol === 'https:') return url;
  throw new SynodError(
    'ERR_SYNOD_CONFIG',
    `Invalid url: expected an address such as http://127.0.0.1:7200, got ${JSON.stringify(text)}.`,
  );
}

/**
 * Opens a handle on a cluster that runs in other processes. It connects at the first call.
 *
 * @throws {SynodError} `ERR_SYNOD_CONFIG` if an option is invalid.
 * @example
 * await using client = openClient({ url: 'http://127.0.0.1:7201,http://127.0.0.1:7202' });
 * await kv(client).put('greeting', 'hello');
 */
export function openClient(options: ClientOptions): Client {
  return new Client(options);
}
