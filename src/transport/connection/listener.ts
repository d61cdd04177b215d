/**
 * Accepts connections, and limits the resources that unauthenticated clients can use. A pending handshake holds a
 * socket and a few hundred bytes, and has a deadline. At most PENDING_MAX are allowed, and PENDING_PER_ADDRESS_MAX from
 * one address.
 *
 *   socket ─ reject remote plain text and excess connections ─▶ TLS ─▶ onLine ─▶ handshake ─▶ release
 */
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type Server as TlsServer } from 'node:tls';
import { bindServer } from '../../api/net/bind-server.ts';
import { isLoopback } from '../../api/net/loopback.ts';
import type { Reason } from '../../api/status/link-reasons.ts';
import { SynodError } from '../../base/errors.ts';
import { HANDSHAKE_MS_MAX, PENDING_MAX, PENDING_PER_ADDRESS_MAX } from '../../base/limits.ts';
import type { TlsCertificates } from '../tls/certificates.ts';
import { CertifiedConnections, withoutResumption } from '../tls/certified-connections.ts';
import { lineOf } from './dialer.ts';
import { describeError, type PeerSocket } from './peer-socket.ts';

export interface ListenerEvents {
  /**
   * Called with an accepted connection, after TLS has been established if it is configured. The callee must call
   * `release` when the Synod handshake ends, so that the connection no longer counts toward the limit on pending
   * handshakes.
   */
  onLine(line: PeerSocket, release: () => void): void;
  onRefused(reason: Reason, detail: string, address: string): void;
}

export class Listener {
  readonly #material: TlsCertificates | undefined;
  readonly #isInsecure: boolean;
  readonly #events: ListenerEvents;
  readonly #server: Server;
  readonly #tls: TlsServer | undefined;
  /**
   * For each connection that is still in its TLS handshake, the function that removes it from the count of pending
   * handshakes. The key is the remote address and port.
   */
  readonly #releases = new Map<string, () => void>();
  readonly #sockets = new Set<Socket>();
  /** The number of unfinished handshakes for each remote address. */
  readonly #pending = new Map<string, number>();
  #pendingCount = 0;
  #unwatch: (() => void) | undefined;
  /** Applies reloaded certificates to new and open connections. */
  #renew = (): void => {};

  constructor(material: TlsCertificates | undefined, isInsecure: boolean, events: ListenerEvents) {
    this.#material = material;
    this.#isInsecure = isInsecure;
    this.#events = events;
    this.#server = createServer({ noDelay: true }, (socket) => this.#onConnection(socket));
    this.#tls = material === undefined ? undefined : this.#makeTls(material);
  }

  /**
   * Starts listening and resolves to the bound address. Rejects with ERR_SYNOD_LISTEN if the address cannot be bound.
   */
  async listen(host: string, port: number): Promise<{ host: string; port: number }> {
    const server = this.#server;
    try {
      await bindServer(server, { host, port });
    } catch (cause) {
      const message =
        `Node cannot listen on ${host}:${port}: ${describeError(cause)}. Choose another address (listen), or ` +
        'stop the process that uses it.';
      throw new SynodError('ERR_SYNOD_LISTEN', message, { cause });
    }
    server.on('error', (error) => this.#events.onRefused('closed', describeError(error), ''));
    this.#renew();
    this.#unwatch = this.#material?.watch(this.#renew);
    const address = server.address() as AddressInfo;
    return { host: address.address, port: address.port };
  }

  close(): void {
    this.#unwatch?.();
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }

  #onConnection(socket: Socket): void {
    const address = socket.remoteAddress;
    // A socket that has already been reset has no address.
    if (address === undefined) {
      socket.destroy();
      return;
    }
    const release = this.#admit(socket, address);
    if (release === undefined) return;
    if (this.#tls !== undefined) {
      this.#releases.set(nameOf(socket), release);
      this.#tls.emit('connection', socket);
    } else if (!this.#isInsecure && !isLoopback(address)) {
      this.#turnAway(socket, 'plainText', 'give the nodes certificates (tls), or set insecure', address);
    } else {
      this.#events.onLine(lineOf(socket, undefined, address), release);
    }
  }

  /**
   * Creates the TLS server. It does not listen on a port: the plain server passes sockets to it after checking the
   * connection limits, so that excess connections cost no TLS handshake.
   */
  #makeTls(material: TlsCertificates): TlsServer {
    let { options } = material;
    const server = createTlsServer({
      ...withoutResumption(options),
      requestCert: true,
      rejectUnauthorized: true,
      handshakeTimeout: HANDSHAKE_MS_MAX,
    });
    const certified = new CertifiedConnections(options);
    certified.follow(server);
    this.#renew = () => {
      if (options === material.options) return;
      options = material.options;
      server.setSecureContext(withoutResumption(options));
      certified.renew(options);
    };
    server.on('secureConnection', (socket) => {
      socket.on('error', ignore);
      if (socket.destroyed) return;
      const release = this.#releases.get(nameOf(socket)) ?? ((): void => {});
      this.#events.onLine(lineOf(socket, material, socket.remoteAddress ?? ''), release);
    });
    server.on('tlsClientError', (error, socket) => {
      // A rejected certificate closes the socket without a specific error, so check `authorizationError`.
      const { authorizationError } = socket;
      const isUnproven = authorizationError !== undefined && authorizationError !== null;
      const reason = isUnproven ? 'certificate' : reasonOfClientError(error);
      const detail = isUnproven ? String(authorizationError) : describeError(error);
      // Do not report a client that merely disconnected during the TLS handshake.
      if (reason !== 'closed') this.#events.onRefused(reason, detail, socket.remoteAddress ?? '');
      socket.destroy();
    });
    return server;
  }

  /**
   * Counts a new connection as a pending handshake, and returns the function to call when that handshake ends. If too
   * many handshakes are pending, closes the socket and returns undefined.
   */
  #admit(socket: Socket, address: string): (() => void) | undefined {
    this.#sockets.add(socket);
    socket.on('error', ignore);
    const count = this.#pending.get(address) ?? 0;
    if (count >= PENDING_PER_ADDRESS_MAX || this.#pendingCount >= PENDING_MAX) {
      socket.once('close', () => this.#sockets.delete(socket));
      this.#turnAway(socket, 'tooMany', `${this.#pendingCount} pending, ${count} of them from ${address}`, address);
      return undefined;
    }
    this.#pending.set(address, count + 1);
    this.#pendingCount += 1;
    let isHeld = true;
    const release = (): void => {
      if (!isHeld) return;
      isHeld = false;
      this.#pendingCount -= 1;
      const left = (this.#pending.get(address) ?? 1) - 1;
      if (left === 0) this.#pending.delete(address);
      else this.#pending.set(address, left);
    };
    const name = nameOf(socket);
    socket.once('close', () => {
      this.#sockets.delete(socket);
      this.#releases.delete(name);
      release();
    });
    return release;
  }

  #turnAway(socket: Socket, reason: Reason, detail: string, address: string): void {
    socket.destroy();
    this.#events.onRefused(reason, detail, address);
  }
}

function nameOf(socket: Socket): string {
  return `${socket.remoteAddress} ${socket.remotePort}`;
}

function reasonOfClientError(error: unknown): Reason {
  const { code } = error as { code?: string };
  if (code === 'ERR_TLS_HANDSHAKE_TIMEOUT') return 'slow';
  return code === 'ECONNRESET' ? 'closed' : 'certificate';
}

function ignore(): void {}
