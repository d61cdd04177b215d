/**
 * Accepts connections of Redis clients on the `resp.listen` address. It uses the same TLS settings and access rules as
 * the HTTP endpoint.
 */
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type SecureContextOptions, type Server as TlsServer } from 'node:tls';
import { bindServer } from '../../api/net/bind-server.ts';
import { type Address, formatAddress } from '../../config/index.ts';
import { CertifiedSockets, serverOptions } from '../certified-sockets.ts';
import { listenError } from '../listen-error.ts';
import { RedisBackend } from './redis-backend.ts';
import { RedisConnection } from './redis-connection.ts';
import { ScriptQueue } from './scripts/queue.ts';
import type { RespServer } from './server.ts';

/**
 * The number of sockets allowed beyond the connection limit, for clients that are still in the TLS handshake or are
 * being sent a rejection.
 */
const SPARE_SOCKETS = 256;
const BACKLOG = 4096;

export class RedisListener {
  readonly #resp: RespServer;
  #backend: RedisBackend;
  #scripts: ScriptQueue;
  readonly #server: Server;
  /** Undefined without TLS. */
  readonly #certified: CertifiedSockets | undefined;
  readonly #sockets = new Set<Socket>();
  readonly #connections = new Set<RedisConnection>();

  /** @throws {SynodError} `ERR_SYNOD_LISTEN` if the address is not available. */
  static async open(resp: RespServer, listen: Address, tls?: SecureContextOptions): Promise<RedisListener> {
    const listener = new RedisListener(resp, tls);
    try {
      await bindServer(listener.#server, listen, BACKLOG);
    } catch (cause) {
      throw listenError('resp.listen', listen, cause);
    }
    return listener;
  }

  private constructor(resp: RespServer, tls: SecureContextOptions | undefined) {
    this.#resp = resp;
    this.#backend = new RedisBackend(resp);
    this.#scripts = new ScriptQueue(resp, this.#backend);
    const accept = (socket: Socket): void => this.#accept(socket);
    this.#server =
      tls === undefined
        ? createServer(accept)
        : createTlsServer({ ...serverOptions(tls), handshakeTimeout: resp.limits.authMs }, accept);
    this.#certified = tls && new CertifiedSockets(this.#server as TlsServer, tls);
    this.#server.maxConnections = resp.limits.connectionsMax + SPARE_SOCKETS;
    this.#server.on('error', () => {});
    this.#server.on('connection', (socket: Socket) => {
      if (!resp.files.admits(socket)) socket.destroy();
      this.#sockets.add(socket.once('close', () => this.#sockets.delete(socket)));
    });
    this.#server.on('tlsClientError', (error: NodeJS.ErrnoException, socket: Socket) => {
      resp.rejections.add('handshake', socket.remoteAddress, 'a connection', error.code ?? error.message);
      socket.destroy();
    });
  }

  get address(): Address {
    const { address, port } = this.#server.address() as AddressInfo;
    return { host: address, port };
  }

  get url(): string {
    return `${this.#certified === undefined ? 'redis' : 'rediss'}://${formatAddress(this.address)}`;
  }

  /** True while a command is in progress. It may need further calls to the engine, as a script does to commit. */
  get isBusy(): boolean {
    for (const connection of this.#connections) if (connection.isBusy) return true;
    return false;
  }

  /** Uses these certificates for new connections, and closes the connections of clients that they do not admit. */
  renewTls(tls: SecureContextOptions): void {
    this.#certified?.renew(tls);
  }

  /** Drops what is known about the shards, which are being replaced. No connection may be open. */
  forgetShards(): void {
    this.#backend.retire();
    void this.#scripts.close();
    this.#backend = new RedisBackend(this.#resp);
    this.#scripts = new ScriptQueue(this.#resp, this.#backend);
  }

  async close(withinMs: number): Promise<void> {
    this.#server.close();
    await this.#resp.close(withinMs);
    for (const socket of this.#sockets) socket.destroy();
    await this.#scripts.close();
  }

  #accept(socket: Socket): void {
    socket.on('error', () => {});
    // Allow a half-open socket, so that a client that has closed its sending side still gets its replies.
    socket.allowHalfOpen = true;
    if (this.#resp.isClosing || socket.destroyed) socket.destroy();
    else if (this.#resp.hasCapacity(socket)) this.#serve(socket);
    else socket.resume().end('-ERR max number of clients reached\r\n', () => socket.destroy());
  }

  #serve(socket: Socket): void {
    const connection = new RedisConnection(this.#resp, socket, this.#backend, this.#scripts);
    this.#connections.add(connection);
    socket.once('close', () => this.#connections.delete(connection));
    this.#resp.add(connection);
  }
}
