/**
 * The HTTP endpoint of a node or cluster, for clients, the command line, probes and metrics. It limits connections,
 * requests, headers, bodies and time. Beyond loopback it requires TLS, unless `insecure` is set.
 *
 *   request ─▶ limits ─▶ Host check ─▶ route ─▶ access check ─▶ handler ─▶ ServedHandle (a Cluster or a Node)
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import { createServer as createTlsServer, type Server as TlsServer } from 'node:https';
import type { AddressInfo, Socket } from 'node:net';
import type { Duplex } from 'node:stream';
import type { SecureContextOptions } from 'node:tls';
import {
  CLUSTER_HEADER,
  type ClusterIdentity,
  describeCluster,
  formatIdentity,
  isSameCluster,
  MISDIRECTED,
  parseIdentity,
} from '../../api/cluster-identity.ts';
import { bindServer } from '../../api/net/bind-server.ts';
import { renderMetrics, type Sample } from '../../api/status/prometheus.ts';
import { SynodError } from '../../base/errors.ts';
import { TIMER_MS_MAX } from '../../base/limits.ts';
import { recurringWarnings } from '../../base/warning-limit.ts';
import { type Address, formatAddress, isLoopback } from '../../config/index.ts';
import type { Authorizer, RequiredRole } from '../auth.ts';
import { CertifiedSockets, refuseUncertified, serverOptions } from '../certified-sockets.ts';
import { HttpError } from '../http-error.ts';
import { listenError } from '../listen-error.ts';
import { OpenFiles } from '../open-files.ts';
import { AccessDenied, AccessRejections } from '../rejections.ts';
import type { ServedHandle } from '../served-handle.ts';
import type { UpgradeTarget } from '../upgrade-target.ts';
import { Connections } from './connections.ts';
import type { RouteContext } from './context.ts';
import { HttpExchange } from './exchange.ts';
import { KV_PATH } from './kv-routes.ts';
import { checkParameterNames } from './parameter-names.ts';
import { ROUTES, type RouteEntry, type Routes, routeOf } from './routes.ts';
import { HttpSessions } from './sessions.ts';
import { TransferBudget } from './transfer-budget.ts';
import { UpgradableRequest } from './upgradable-request.ts';

export interface ClientEndpointOptions {
  target: ServedHandle;
  cluster?: ClusterIdentity | undefined;
  /** While this returns true, clients must not bind themselves to `cluster` (see `unconfirmedRestore`). */
  isUnconfirmed?: () => boolean;
  listen: Address;
  payloadBytesMax: number;
  /** The default deadline of a request, in milliseconds. 0 means none. */
  timeoutMs: number;
  /**
   * The TLS settings. They are required on a non-loopback address unless `insecure` is set. Client certificates must be
   * signed by `ca`.
   */
  tls?: SecureContextOptions | undefined;
  insecure?: boolean | undefined;
  /** Assigns roles to clients. Without it, every client that can connect has all roles. */
  access?: Authorizer | undefined;
  /** Receives log messages about rejected requests. */
  warn?: (text: string) => void;
  keyOfCommand?: RouteContext['keyOfCommand'];
  /**
   * Returns the Prometheus text that `/metrics` appends to the metrics of the cluster or node. Default: this endpoint's
   * own counters.
   */
  ownMetrics?: (() => string) | undefined;
  /** The routes to serve. Default: the client routes. */
  routes?: Routes;
  /**
   * The name of the configuration setting that the listen address came from, such as `client.listen`. It is used in
   * error messages.
   */
  setting?: string;
  /** Takes over a connection after an HTTP Upgrade request. Without it, such a request is served as HTTP. */
  upgrade?: UpgradeTarget | undefined;
  /** The maximum number of open requests that wait for changes (`/watch` event streams and `/news` long polls). */
  streamsMax?: number | undefined;
  /** The size of the reply budget, from which the limits on large bodies follow. Default: no limit. */
  replyBytesMax?: number | undefined;
}

/**
 * The maximum number of requests in progress, not counting streams and health probes. Their large bodies are
 * limited separately (transfer-budget.ts).
 */
const CALLS_MAX = 1024;
const STREAMS_MAX = 1024;
/** All clients of a failed node connect at once, and one that does not fit the queue waits a second or more. */
const BACKLOG = 4096;
const HEADER_BYTES_MAX = 8192;
const HEADERS_MS_MAX = 5000;
/** The time a client has to send a whole request, and to read a response. */
const REQUEST_MS_MAX = 30_000;
const KEEP_ALIVE_MS = 5000;
const CHECK_MS = 1000;
/** How long a rejected connection may take to close before it is destroyed. */
const LINGER_MS = 1000;
/** How long `close` waits for requests in progress by default. */
const CLOSE_MS = 2000;
const IDLE_POLL_MS = 10;

const SERVER_OPTIONS = {
  IncomingMessage: UpgradableRequest as typeof IncomingMessage,
  maxHeaderSize: HEADER_BYTES_MAX,
  headersTimeout: HEADERS_MS_MAX,
  requestTimeout: REQUEST_MS_MAX,
  keepAliveTimeout: KEEP_ALIVE_MS,
  connectionsCheckingInterval: CHECK_MS,
} as const;

export class HttpServer {
  readonly #server: Server | TlsServer;
  readonly #certified: CertifiedSockets | undefined;
  readonly #options: ClientEndpointOptions;
  readonly #context: RouteContext;
  readonly #routes: Routes;
  /**
   * The number of requests for each combination of path and response status, keyed like `/read 200`. Unknown paths are
   * counted together, so the map stays small.
   */
  readonly #requests = new Map<string, number>();
  readonly #rejections: AccessRejections;
  /** The latest response on each connection. */
  readonly #responses = new WeakMap<Duplex, ServerResponse>();
  readonly #upgrade: UpgradeTarget | undefined;
  #access: Authorizer | undefined;
  readonly #connections = new Connections();
  readonly #files = new OpenFiles();
  readonly #budget: TransferBudget;
  /** The open long-running requests, such as watches, each with the client role that it requires. */
  readonly #streams = new Map<HttpExchange, RequiredRole>();
  readonly #overloads = recurringWarnings();
  #calls = 0;
  #malformed = 0;

  /**
   * Starts the HTTP server. Rejects with ERR_SYNOD_CONFIG if the address requires TLS and none is configured, and with
   * ERR_SYNOD_LISTEN if the address cannot be bound.
   */
  static async open(options: ClientEndpointOptions): Promise<HttpServer> {
    const { listen, tls, insecure, setting = 'client.listen' } = options;
    if (tls === undefined && insecure !== true && !isLoopback(listen.host)) {
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        `${setting}: ${formatAddress(listen)} is reachable from other machines. Configure tls, or set client.insecure to accept unencrypted connections.`,
      );
    }
    const endpoint = new HttpServer(options);
    await endpoint.#listen();
    return endpoint;
  }

  private constructor(options: ClientEndpointOptions) {
    this.#options = options;
    this.#routes = options.routes ?? ROUTES;
    this.#upgrade = options.upgrade;
    this.#budget = new TransferBudget(options.replyBytesMax ?? Number.POSITIVE_INFINITY);
    this.#rejections = this.#upgrade?.rejections ?? new AccessRejections(options.warn ?? (() => {}));
    this.#access = options.access;
    this.#server = makeServer(options.tls);
    this.#certified = options.tls && new CertifiedSockets(this.#server as TlsServer, options.tls);
    this.#server.on('connection', (socket: Socket) => this.#accept(socket));
    this.#server.on('request', (request: IncomingMessage, response: ServerResponse) => this.#serve(request, response));
    if (this.#upgrade !== undefined) this.#serveUpgrades(this.#upgrade);
    this.#server.on('tlsClientError', (error: NodeJS.ErrnoException, { remoteAddress }: Socket) =>
      this.#rejections.add('handshake', remoteAddress, 'a connection', error.code ?? error.message),
    );
    this.#server.on('clientError', (error: NodeJS.ErrnoException, socket: Duplex) =>
      this.#rejectMalformed(error, socket),
    );
    const { target, payloadBytesMax, timeoutMs, keyOfCommand } = options;
    this.#context = {
      target,
      sessions: new HttpSessions(
        (place) =>
          target.session?.(place) ?? Promise.reject(new HttpError(404, 'This endpoint does not support sessions.')),
      ),
      payloadBytesMax,
      // The routes pass this on as the timeout of a call, where 0 would be an immediate deadline.
      timeoutMs: timeoutMs || TIMER_MS_MAX,
      keyOfCommand,
      ownMetrics: options.ownMetrics ?? (() => this.metrics()),
    };
  }

  /** Returns the endpoint's counters as Prometheus text. */
  metrics(): string {
    return renderMetrics(this.samples());
  }

  /** The bound address, with the actual port if port 0 was requested. */
  get address(): Address {
    const { address, port } = this.#server.address() as AddressInfo;
    return { host: address, port };
  }

  get url(): string {
    return `${this.#options.tls === undefined ? 'http' : 'https'}://${formatAddress(this.address)}`;
  }

  /** Uses these certificates for new connections, and closes the connections of clients that they do not admit. */
  renewTls(tls: SecureContextOptions): void {
    this.#certified?.renew(tls);
  }

  /**
   * Applies new access rules to future requests, and ends the long-running requests (such as watches) that the new
   * rules do not allow.
   */
  renewAccess(access: Authorizer): void {
    this.#access = access;
    this.#upgrade?.renewAccess(access);
    for (const [exchange, role] of this.#streams) {
      try {
        access.admit(exchange.request, role);
      } catch (error) {
        exchange.endStream(error as Error);
      }
    }
  }

  /** Stops accepting connections, ends streams, and waits up to `withinMs` for other requests. Idempotent. */
  async close(withinMs = CLOSE_MS): Promise<void> {
    if (!this.#server.listening) return;
    const closed = new Promise<void>((resolve) => {
      this.#server.close(() => resolve());
    });
    const closing = new SynodError('ERR_SYNOD_CLOSED', 'The node is shutting down. Reconnect to another node.');
    for (const exchange of this.#streams.keys()) exchange.endStream(closing);
    // Idle connections are closed repeatedly, because a keep-alive connection that becomes idle later would otherwise
    // stay open.
    const idle = setInterval(() => this.#server.closeIdleConnections(), IDLE_POLL_MS);
    const timer = setTimeout(() => this.#server.closeAllConnections(), withinMs);
    await Promise.all([closed, this.#upgrade?.close(withinMs)]);
    this.#context.sessions.close();
    clearInterval(idle);
    clearTimeout(timer);
  }

  async #listen(): Promise<void> {
    const { listen, setting = 'client.listen' } = this.#options;
    await bindServer(this.#server, listen, BACKLOG).catch((cause: unknown) => {
      throw listenError(setting, listen, cause);
    });
    this.#server.on('error', () => {});
  }

  #accept(socket: Socket): void {
    if (this.#files.admits(socket)) this.#connections.add(socket);
    else {
      this.#warnOfOverload(this.#files.shortage);
      socket.destroy();
    }
  }

  #serveUpgrades(upgrade: UpgradeTarget): void {
    this.#server.on('upgrade', (request: IncomingMessage, socket: Socket, head: Buffer) => {
      const status = upgrade.accept(request, head, () => {
        this.#checkCertificate(socket);
        this.#checkHost(request.headers.host ?? '');
      });
      this.#count(`/routing ${status}`);
      if (status === 101) this.#connections.detach(socket);
    });
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    // `requestTimeout` disconnects a client that stops sending its request. The socket timeout below disconnects a
    // client that stops reading the response.
    const { socket } = request;
    this.#responses.set(socket, response);
    // A caller that keeps its connection busy would otherwise delay `close`, which would then cut off a request.
    if (!this.#server.listening) response.setHeader('connection', 'close');
    socket.setTimeout(0);
    response.once('prefinish', () => socket.setTimeout(REQUEST_MS_MAX));
    const exchange = new HttpExchange(request, response, this.#budget);
    const path = this.#nameOf(exchange.path);
    this.#connections.beginRequest(socket);
    response.on('close', () => {
      this.#count(`${path} ${response.headersSent ? response.statusCode : 'gone'}`);
      this.#connections.endRequest(socket);
    });
    void this.#answer(exchange, path, response);
  }

  async #answer(exchange: HttpExchange, path: string, response: ServerResponse): Promise<void> {
    const { request } = exchange;
    try {
      this.#checkCertificate(request.socket);
      // A load balancer's HTTP/1.0 probe has no Host header. A browser always sends one, so this admits no web page.
      const isProbe = exchange.authority === '' && this.#routes.get(exchange.path)?.role === 'anybody';
      if (!isProbe) this.#checkHost(exchange.authority);
      const { run, role, isStream } = routeOf(exchange, this.#routes);
      this.#access?.admit(request, role);
      if (role !== 'anybody') this.#checkCluster(exchange, response);
      if (this.#routes === ROUTES) checkParameterNames(exchange, path);
      if (role === 'anybody') await run(exchange, this.#context);
      else if (isStream) await this.#runStream(exchange, role, run);
      else {
        if (this.#calls >= CALLS_MAX) throw this.#overloaded(`${CALLS_MAX} requests are in progress`);
        this.#calls += 1;
        try {
          await run(exchange, this.#context);
        } finally {
          this.#calls -= 1;
        }
      }
    } catch (error) {
      if (error instanceof AccessDenied) {
        this.#rejections.add(error.reason, request.socket.remoteAddress, `${request.method} ${path}`, error.message);
        if (!response.headersSent)
          for (const [name, value] of Object.entries(error.headers)) response.setHeader(name, value);
        exchange.fail(error.reportTo(request), error.status);
      } else exchange.fail(error);
    } finally {
      exchange.release();
    }
  }

  async #runStream(exchange: HttpExchange, role: RequiredRole, run: RouteEntry['run']): Promise<void> {
    const { streamsMax = STREAMS_MAX } = this.#options;
    if (this.#streams.size >= streamsMax) throw this.#overloaded(`client.streamsMax (${streamsMax}) streams are open`);
    const { socket } = exchange.request;
    if (!this.#files.admitsLasting(socket)) {
      // Only a new connection can get a lower descriptor.
      this.#responses.get(socket)?.setHeader('connection', 'close');
      throw this.#overloaded(this.#files.shortage);
    }
    const onClose = (): void => exchange.endStream(new SynodError('ERR_SYNOD_ABORTED', 'The reader disconnected.'));
    exchange.signal.addEventListener('abort', onClose);
    this.#streams.set(exchange, role);
    try {
      await run(exchange, this.#context);
    } finally {
      this.#streams.delete(exchange);
      exchange.signal.removeEventListener('abort', onClose);
    }
  }

  #warnOfOverload(limit: string): void {
    if (this.#overloads.admits(limit)) this.#options.warn?.(`client endpoint: rejecting requests because ${limit}`);
  }

  #overloaded(limit: string): SynodError {
    this.#warnOfOverload(limit);
    return new SynodError(
      'ERR_SYNOD_FULL',
      `The request was rejected because ${limit}. Try again or use another node.`,
    );
  }

  /**
   * Returns the name under which a request path appears in metrics and logs. Keys are left out and unknown paths become
   * 'other', so the name contains no text chosen by the client.
   */
  #nameOf(path: string): string {
    if (this.#routes.has(path)) return path;
    return this.#routes === ROUTES && path.startsWith(KV_PATH) ? KV_PATH : 'other';
  }

  /** A client certificate is mandatory only without access rules. With them, a client may use a token instead. */
  #checkCertificate(socket: Socket): void {
    const refusal = this.#access === undefined ? refuseUncertified(socket) : undefined;
    if (refusal !== undefined) throw refusal;
  }

  /**
   * Rejects a non-loopback Host header on an unencrypted loopback listener. This prevents DNS rebinding, because a web
   * page whose domain resolves to a loopback address still sends that domain as Host.
   */
  #checkHost(authority: string): void {
    if (this.#options.tls !== undefined || !isLoopback(this.#options.listen.host)) return;
    const host = authority
      .toLowerCase()
      .replace(/:\d*$/, '')
      .replace(/^\[(.*)\]$/, '$1');
    const message = 'This endpoint accepts only loopback host names. A proxy must send the header Host: localhost.';
    if (!isLoopback(host)) throw new AccessDenied(403, 'host', message);
  }

  /** Each request is checked, because a balancer or a new connection can lead to another cluster at any time. */
  #checkCluster({ request, path }: HttpExchange, response: ServerResponse): void {
    const { cluster, isUnconfirmed } = this.#options;
    const header = request.headers[CLUSTER_HEADER];
    if (cluster === undefined || header === undefined) return;
    const expected = parseIdentity(header);
    if (isUnconfirmed?.()) {
      // A new client asks for the routing before any call. The operator's tools can still inspect the node.
      if (expected === undefined ? path !== '/routing' : isSameCluster(expected, cluster)) return;
      throw new SynodError(
        'ERR_SYNOD_NO_LEADER',
        'This node was restored from a backup, and has not reached a majority since. Try again or use another node.',
      );
    }
    response.setHeader(CLUSTER_HEADER, formatIdentity(cluster));
    if (expected === undefined || isSameCluster(expected, cluster)) return;
    const names = `${describeCluster(cluster)}, not to ${describeCluster(expected)}`;
    throw new HttpError(MISDIRECTED, `This node belongs to the cluster ${names}. Check the address.`);
  }

  #count(key: string): void {
    this.#requests.set(key, (this.#requests.get(key) ?? 0) + 1);
  }

  /** Rejects a request that is malformed, too long or too slow. */
  #rejectMalformed(error: NodeJS.ErrnoException, socket: Duplex): void {
    this.#malformed += 1;
    const status = REFUSALS[error.code ?? ''] ?? '400 Bad Request';
    if (!(socket as Socket).writable) {
      socket.destroy();
      return;
    }
    // The malformed bytes may be the remaining body of a request that was already answered. That request must not get a
    // second response.
    const answer = this.#responses.get(socket);
    const isAnswered = answer?.headersSent === true && answer.getHeader('connection') === 'close';
    socket.end(isAnswered ? '' : `HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`);
    // Destroy the socket after a delay, because a client that never closes its side would otherwise hold the connection
    // forever.
    const timer = setTimeout(() => socket.destroy(), LINGER_MS);
    socket.once('close', () => clearTimeout(timer));
    socket.resume();
  }

  samples(): Sample[] {
    const requests = [...this.#requests].map(([key, value]) => {
      const [path, status] = key.split(' ') as [string, string];
      return { name: 'synod_endpoint_requests_total', labels: { path, status }, value };
    });
    const plain = (name: string, value: number): Sample => ({ name, labels: {}, value });
    return [
      ...requests,
      ...this.#rejections.samples(),
      ...(this.#upgrade?.samples() ?? []),
      plain('synod_endpoint_refused_connections_total', this.#connections.evicted),
      plain('synod_endpoint_malformed_requests_total', this.#malformed),
      plain('process_resident_memory_bytes', process.memoryUsage.rss()),
      plain('process_cpu_seconds_total', cpuSeconds()),
    ];
  }
}

const REFUSALS: Readonly<Record<string, string>> = {
  HPE_HEADER_OVERFLOW: '431 Request Header Fields Too Large',
  ERR_HTTP_REQUEST_TIMEOUT: '408 Request Timeout',
};

const US_PER_SECOND = 1e6;

function cpuSeconds(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / US_PER_SECOND;
}

function makeServer(tls: SecureContextOptions | undefined): Server | TlsServer {
  if (tls === undefined) return createServer(SERVER_OPTIONS);
  return createTlsServer({ ...SERVER_OPTIONS, ...serverOptions(tls), handshakeTimeout: HEADERS_MS_MAX });
}
