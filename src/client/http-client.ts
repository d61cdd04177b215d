/**
 * HTTP requests to the client endpoints of a cluster, shared by `synod/client` and the command line. This file makes
 * single attempts and classifies their failures; `NodePool` chooses the node, retries and keeps the deadline.
 */
import { type IncomingMessage, Agent as PlainAgent, request as plainRequest } from 'node:http';
import { request as tlsRequest } from 'node:https';
import type { Socket } from 'node:net';
import { CLUSTER_HEADER, MISDIRECTED, parseIdentity } from '../api/cluster-identity.ts';
import { socketLookup } from '../api/net/name-lookup.ts';
import { ENCODED } from '../api/net/paths.ts';
import { REFUSED_CERTIFICATE_HEADER } from '../api/net/refused-certificate.ts';
import { ANSWERED, FAILED, RUNNING_TYPE, STILL_RUNNING } from '../api/running-query.ts';
import { ERROR_CODES, type ErrorCode, reportedError, SynodError } from '../base/errors.ts';
import { GrowingBytes } from '../base/growing-bytes.ts';
import { PROTOCOL_LEVEL } from '../base/rules.ts';
import { type WireDetails, withWireDetails } from '../wire/refusals.ts';
import { LEVEL_HEADER, readError } from '../wire/resp-runs.ts';
import { ClusterGuard } from './cluster-guard.ts';
import { asNodeFailure } from './link.ts';
import { SLOW_BYTES_PER_MS } from './link-monitor.ts';
import { type Cancellation, HandshakeError, NodePool, type PoolNode, type PoolRequest } from './node-pool.ts';
import { ClientCertificates, type ClientTls, checkTlsUrls, handshakeFailure, isAlert } from './tls-options.ts';

export interface HttpClientOptions {
  urls: readonly URL[];
  /**
   * The timeout of the methods `get`, `query`, `post` and `stream`, in milliseconds. The client waits GRACE_MS longer,
   * so that a node's own timeout error can still arrive.
   */
  timeoutMs: number;
  tls: ClientTls;
  /** A bearer token, for nodes with `client.access`. */
  token?: string | undefined;
  /** The maximum number of keep-alive connections per node. By default, each request opens its own. */
  connections?: number;
  /** The least number of nodes that a request may try, even if they are behind one address. Default: 1. */
  nodesMin?: number;
  /** Wraps each pending response, for example to show progress. */
  watch?: (answer: Promise<Uint8Array>, from: URL) => Promise<Uint8Array>;
}

type Parameters = Readonly<Record<string, string | number | undefined>>;

export interface HttpRequest extends Omit<PoolRequest<unknown>, 'send'> {
  method: 'GET' | 'POST';
  path: string;
  parameters?: Parameters;
  body?: Uint8Array;
  /** The position of a query in its batch, for `Cancellation.onRunning`. */
  position?: number;
  /** If true, the call's remaining time is sent to the node in the `timeout` parameter. */
  passesTimeout?: boolean;
  /**
   * If true, the request's socket does not keep the process alive. Set this for a request that may outlive the call
   * that started it.
   */
  isBackground?: boolean;
  /**
   * If set, the request asks the node for an HTTP upgrade to `protocol`. `onSocket` receives the socket if the node
   * agrees.
   */
  upgrade?: { protocol: string; onSocket(socket: Socket): void };
}

const BINARY = 'application/octet-stream';
/**
 * Extra time that the client waits beyond the timeout, so that the node's own timeout error can arrive. That error can
 * confirm that nothing was applied, whereas a missing response leaves the outcome unknown.
 */
const GRACE_MS = 1000;
/**
 * The fraction of a call's remaining time that is sent to the node as its timeout. The node thus times out first, and
 * its error reaches the client before the client's own deadline.
 */
export const NODE_SHARE = 0.9;
/** HTTP shows no progress of an upload. It may take this share of a call's time before the node counts as silent. */
const UPLOAD_SHARE = 1 / 3;
const ANSWER_BYTES_MAX = 1 << 26;
/** An idle socket is closed after this long, before a gateway can silently forget it. Busy sockets are not affected. */
const IDLE_MS = 4000;

export class HttpClient {
  readonly pool: NodePool;
  /** Keeps all requests within one cluster. */
  readonly guard = new ClusterGuard(() => this.onClusterMove?.());
  onClusterMove: (() => void) | undefined;
  readonly #options: HttpClientOptions;
  /** The sockets of each node, and the node's rank when they were last used. */
  readonly #agents = new Map<PoolNode, { agent: PlainAgent; failure: number }>();
  #certificates: ClientCertificates | undefined;

  constructor(options: HttpClientOptions) {
    checkTlsUrls(options.tls, options.urls);
    this.#options = options;
    this.pool = new NodePool(options.urls, options.nodesMin);
  }

  /** Ends all open requests and connections. */
  close(): void {
    this.pool.close();
    for (const { agent } of this.#agents.values()) agent.destroy();
  }

  get timeoutMs(): number {
    return this.#options.timeoutMs;
  }

  /**
   * Sends a request that may change state. If no response arrives, the outcome is unknown and the request is not
   * retried.
   */
  post(path: string, parameters: Parameters, body: Uint8Array, signal?: AbortSignal): Promise<Uint8Array> {
    return this.send({ method: 'POST', kind: 'write', path, parameters, body, signal, ...this.#singlePass() });
  }

  /** Sends a request that has a body but changes nothing. */
  query(path: string, parameters: Parameters, body: Uint8Array, signal?: AbortSignal): Promise<Uint8Array> {
    return this.send({ method: 'POST', kind: 'read', path, parameters, body, signal, ...this.#singlePass() });
  }

  get(path: string, signal?: AbortSignal): Promise<Uint8Array> {
    return this.send({ method: 'GET', kind: 'read', path, signal, ...this.#singlePass() });
  }

  /** Sends a request and returns the response body as a stream. The deadline applies only until the response starts. */
  stream(path: string, parameters: Parameters): Promise<AsyncIterable<Uint8Array>> {
    const limits = this.#singlePass();
    // `stream` is used for backups, which are expensive. Setting `holdMs` to the whole timeout keeps the retry loop
    // from starting a second backup at another node when the first node is slow to respond.
    const request = { method: 'POST', kind: 'read', path, parameters, holdMs: this.timeoutMs, ...limits } as const;
    const send: PoolRequest<AsyncIterable<Uint8Array>>['send'] = (node, signal, remainingMs) =>
      this.#exchange(node, request, signal, remainingMs, async (response) => readOn(response));
    return this.pool.run({ ...request, send });
  }

  /**
   * Probes `/readyz` so that a ready node becomes the preferred one. Call this before a write that cannot be retried,
   * so that the write is not sent to a paused node.
   */
  async findReadyNode(): Promise<void> {
    if (this.pool.nodes.length > 1) await this.get('/readyz').catch(() => {});
  }

  send(request: HttpRequest): Promise<Uint8Array> {
    return this.pool.run({
      ...request,
      send: (node, signal, remainingMs) => {
        const answer = this.#exchange(node, request, signal, remainingMs, collect);
        return this.#options.watch?.(answer, node.url) ?? answer;
      },
    });
  }

  /** Makes one attempt at one node, for a caller that runs the retry loop itself. */
  attempt(node: PoolNode, request: HttpRequest, signal: Cancellation): Promise<Uint8Array> {
    return this.#exchange(node, request, signal, request.timeoutMs, collect);
  }

  /**
   * Requests an HTTP upgrade. Resolves with the socket if the node switches to `protocol`, and otherwise with the body
   * of the node's response.
   */
  upgrade(node: PoolNode, path: string, protocol: string, signal: AbortSignal): Promise<Socket | Uint8Array> {
    return new Promise((resolve, reject) => {
      const upgrade = { protocol, onSocket: resolve };
      this.attempt(node, { method: 'GET', kind: 'read', path, timeoutMs: 0, upgrade, isBackground: true }, signal).then(
        resolve,
        reject,
      );
    });
  }

  #singlePass(): { timeoutMs: number; isSinglePass: true } {
    return { timeoutMs: this.timeoutMs + GRACE_MS, isSinglePass: true };
  }

  #agent(node: PoolNode): PlainAgent {
    const known = this.#agents.get(node);
    const agent = known?.agent ?? this.#makeAgent(node.url);
    // After a failure, idle sockets would lead to the same node again. A balancer may give a new one another node.
    if (known !== undefined && node.failure > known.failure)
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    if (known?.failure !== node.failure) this.#agents.set(node, { agent, failure: node.failure });
    return agent;
  }

  #makeAgent({ protocol }: URL): PlainAgent {
    const { connections, tls } = this.#options;
    const reuse = connections === undefined ? {} : { keepAlive: true, maxSockets: connections, timeout: IDLE_MS };
    const options = { ...reuse, lookup: socketLookup() };
    if (protocol !== 'https:') return new PlainAgent(options);
    this.#certificates ??= new ClientCertificates(tls);
    return this.#certificates.makeAgent(options);
  }

  #checkCluster(
    { statusCode = 0, headers }: IncomingMessage,
    url: URL,
    kind: HttpRequest['kind'],
  ): SynodError | undefined {
    const found = parseIdentity(headers[CLUSTER_HEADER]);
    if (found === undefined || (statusCode >= 300 && statusCode !== MISDIRECTED)) return undefined;
    const refusal = this.guard.check(found, url);
    if (statusCode === MISDIRECTED) return refusal ?? noNodeAt(url, 'its cluster has just been replaced');
    // The node has executed the request, but the client has chosen another cluster since it was sent.
    return refusal !== undefined && kind !== 'read' ? noAnswer(kind, url, 'belongs to another cluster') : refusal;
  }

  #exchange<T>(
    node: PoolNode,
    { method, kind, path, parameters = {}, body, passesTimeout, upgrade, isBackground, position = 0 }: HttpRequest,
    signal: Cancellation,
    remainingMs: number,
    take: (response: IncomingMessage, signal: Cancellation) => Promise<T>,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const base = node.url;
      const timeout = passesTimeout ? { timeout: Math.max(1, Math.floor(NODE_SHARE * remainingMs)) } : {};
      const url = urlAt(base, path, { ...parameters, ...timeout });
      const isTls = url.protocol === 'https:';
      const { token } = this.#options;
      const headers = {
        [CLUSTER_HEADER]: this.guard.header,
        [LEVEL_HEADER]: PROTOCOL_LEVEL,
        ...(method === 'POST' ? { 'content-type': BINARY, 'content-length': body?.length ?? 0 } : {}),
        ...(path === `${ENCODED}/read` && { accept: `${BINARY}, ${RUNNING_TYPE}` }),
        ...(token === undefined ? {} : { authorization: `Bearer ${token}` }),
        ...(upgrade && { connection: 'upgrade', upgrade: upgrade.protocol }),
      };
      const request = (isTls ? tlsRequest : plainRequest)(url, { method, headers, agent: this.#agent(node) });
      signal.addEventListener('abort', () => request.destroy());
      let isConnected = false;
      request.once('upgrade', (_response, socket: Socket, head: Buffer) => {
        if (head.length > 0) socket.unshift(head);
        upgrade?.onSocket(socket);
      });
      request.once('socket', (socket) => {
        if (isBackground) socket.unref();
        isConnected = request.reusedSocket || (!isTls && !socket.connecting) || socket.bytesRead > 0;
        if (isConnected) return;
        socket.once(isTls ? 'secureConnect' : 'connect', () => {
          isConnected = true;
        });
      });
      const broken = (what = 'closed the connection before it answered'): SynodError => noAnswer(kind, url, what);
      request.once('response', (response) => {
        const { statusCode = 0 } = response;
        const refusal = this.#checkCluster(response, base, kind);
        if (refusal !== undefined) {
          reject(refusal);
          request.destroy();
          return;
        }
        if (response.headers['content-type'] === RUNNING_TYPE) {
          const settle = (result: Uint8Array | SynodError): void =>
            result instanceof Uint8Array ? resolve(result as T) : reject(result);
          collectWithNotices(response, () => signal.onRunning?.(position)).then(settle, () => reject(broken()));
          return;
        }
        const taken =
          statusCode < 300
            ? take(response, signal).then(resolve)
            : collect(response).then((bytes) => reject(failureOf(url, response, bytes, broken)));
        taken.catch(() => reject(broken()));
      });
      request.on('error', (error: NodeJS.ErrnoException) => {
        const isRefused = !isConnected || (isAlert(error.code) && !request.reusedSocket);
        if (isRefused) reject(handshakeFailure(base, error) ?? noNodeAt(base, error.code ?? error.message));
        else if (isTls || request.reusedSocket) reject(broken());
        // A TLS port closes a new connection at its first plain-text request.
        else reject(broken('closed the connection before it answered (if the port uses TLS, write https://)'));
      });
      const uploadMs = Math.min((body?.length ?? 0) / SLOW_BYTES_PER_MS, UPLOAD_SHARE * remainingMs);
      // This replaces the usual wait. Their sum could pass the deadline, and the client would never leave a silent node.
      if (uploadMs > this.pool.stallMs) signal.onProgress?.(uploadMs - this.pool.stallMs);
      request.end(body);
    });
  }
}

/** Builds a request URL. `path` is appended to the path of `base`, so that a reverse proxy's path prefix is kept. */
function urlAt(base: URL, path: string, parameters: Parameters): URL {
  const url = new URL(base);
  const [pathname = '', search = ''] = path.split('?');
  url.pathname = base.pathname.replace(/\/+$/, '') + pathname;
  url.search = search;
  for (const [name, value] of Object.entries(parameters)) {
    if (value !== undefined) url.searchParams.set(name, String(value));
  }
  return url;
}

async function* readOn(response: IncomingMessage): AsyncGenerator<Uint8Array> {
  try {
    yield* response as AsyncIterable<Uint8Array>;
  } catch (cause) {
    throw new SynodError('ERR_SYNOD_UNREACHABLE', 'The response ended early. Check the node, then try again.', {
      cause,
    });
  }
}

async function collect(response: IncomingMessage, signal?: Pick<Cancellation, 'onProgress'>): Promise<Uint8Array> {
  const body = new GrowingBytes(Number(response.headers['content-length'] ?? ANSWER_BYTES_MAX));
  for await (const chunk of response as AsyncIterable<Buffer>) {
    if (body.length + chunk.length > ANSWER_BYTES_MAX) throw new Error('the answer is too long');
    body.add(chunk);
    signal?.onProgress?.();
  }
  return body.take();
}

/** Reads the response to a query that the node has reported as running (api/running-query.ts). */
async function collectWithNotices(response: IncomingMessage, onRunning: () => void): Promise<Uint8Array | SynodError> {
  onRunning();
  const body = await collect(response, { onProgress: onRunning });
  const at = body.findIndex((byte) => byte !== STILL_RUNNING);
  if (body[at] === ANSWERED) return body.subarray(at + 1);
  if (body[at] !== FAILED) throw new Error('the answer is missing');
  return asNodeFailure(readError(Buffer.from(body.subarray(at + 1))));
}

function failureOf(
  url: URL,
  response: IncomingMessage,
  bytes: Uint8Array,
  broken: (what: string) => SynodError,
): SynodError {
  const { statusCode: status = 0, headers } = response;
  const reported = readFailure(bytes);
  if (reported !== undefined && REFUSED_CERTIFICATE_HEADER in headers) {
    if (reported.code === 'ERR_SYNOD_ACCESS') return Object.assign(reported, { isHandshake: true });
    return new HandshakeError(`The TLS handshake with ${url.origin} failed. ${reported.message}`);
  }
  // Report a node's ERR_SYNOD_CLOSED as unreachable, because the caller would take that code to mean that its own
  // client is closed.
  if (reported?.code === 'ERR_SYNOD_CLOSED') return noNodeAt(url, 'the node is shutting down');
  if (reported !== undefined) return reported;
  const text = Buffer.from(bytes).toString().trim();
  if (url.pathname.endsWith('/readyz') && status === 503 && text.startsWith('{')) {
    return new SynodError('ERR_SYNOD_NO_LEADER', `${url.origin} is not ready: ${text}`);
  }
  // A 5xx response without a Synod error comes from a proxy, which may already have forwarded the request to a node.
  if (status >= 500) return broken(`answered with status ${status} instead of a node's response`);
  if (status === 408 || status === 429) return noNodeAt(url, `status ${status}`);
  const message = `${url.origin}${url.pathname} answered with status ${status}. Check that the URL leads to a node's client.listen.`;
  return new SynodError('ERR_SYNOD_CONFIG', message);
}

function readFailure(bytes: Uint8Array): SynodError | undefined {
  try {
    const { error } = JSON.parse(Buffer.from(bytes).toString()) as {
      error?: { code?: string; message?: string; retryable?: boolean } & WireDetails;
    };
    if (error?.code === undefined || !Object.hasOwn(ERROR_CODES, error.code)) return undefined;
    return withWireDetails(reportedError(error.code as ErrorCode, String(error.message), error.retryable), error);
  } catch {
    return undefined;
  }
}

function noAnswer(kind: HttpRequest['kind'], url: URL, what: string): SynodError {
  if (kind === 'read') return new SynodError('ERR_SYNOD_TIMEOUT', `${url.origin} ${what}. Try again.`);
  return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', `${url.origin} ${what}. The command may or may not take effect.`);
}

function noNodeAt(url: URL, why: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_UNREACHABLE',
    `No node answers at ${url.origin} (${why}). Check that the node is running and that this is its client.listen.`,
  );
}

/** Throws ERR_SYNOD_CONFIG if the node, which `name` describes, lacks this release's protocol. */
export function checkLevel(level: number | undefined, name: string): void {
  if (level !== undefined && level >= PROTOCOL_LEVEL) return;
  const text = `${name} runs an earlier release of Synod than this client. Upgrade the nodes first.`;
  throw new SynodError('ERR_SYNOD_CONFIG', text);
}
