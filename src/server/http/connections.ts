/**
 * Limits the number of HTTP connections that have no request in progress. At the limit, the connection that has been
 * idle longest is closed and the new one is accepted, so clients that connect and send nothing cannot lock out health
 * probes. Busy connections are not counted, because the server limits the requests in progress separately.
 */
import type { Socket } from 'node:net';

export const IDLE_CONNECTIONS_MAX = 1024;

interface Connection {
  readonly socket: Socket;
  requests: number;
}

/**
 * Returns a key that identifies a TCP connection. The key is the same for the raw socket and for the TLS socket that
 * wraps it.
 */
const addressOf = (socket: Socket): string => `${socket.localAddress} ${socket.remoteAddress} ${socket.remotePort}`;

export class Connections {
  /** The number of idle connections that were closed because there were more than IDLE_CONNECTIONS_MAX. */
  evicted = 0;
  readonly #byAddress = new Map<string, Connection>();
  readonly #bySocket = new WeakMap<Socket, Connection>();
  /** The connections without a request in progress, in the order in which they became idle. */
  readonly #idle = new Set<Connection>();

  add(socket: Socket): void {
    const connection = { socket, requests: 0 };
    const address = addressOf(socket);
    this.#byAddress.set(address, connection);
    socket.once('close', () => {
      if (this.#byAddress.get(address) === connection) this.#byAddress.delete(address);
      this.#idle.delete(connection);
    });
    this.#markIdle(connection);
  }

  beginRequest(socket: Socket): void {
    const connection = this.#bySocket.get(socket) ?? this.#byAddress.get(addressOf(socket));
    if (connection === undefined) return;
    this.#bySocket.set(socket, connection);
    connection.requests += 1;
    this.#idle.delete(connection);
  }

  endRequest(socket: Socket): void {
    const connection = this.#bySocket.get(socket);
    if (connection === undefined) return;
    connection.requests -= 1;
    if (connection.requests === 0 && !connection.socket.destroyed) this.#markIdle(connection);
  }

  /**
   * Marks a connection that was upgraded from HTTP to the Redis protocol (RESP) as permanently busy, so that it is
   * never closed as idle.
   */
  detach(socket: Socket): void {
    this.beginRequest(socket);
  }

  #markIdle(connection: Connection): void {
    this.#idle.add(connection);
    if (this.#idle.size <= IDLE_CONNECTIONS_MAX) return;
    const [oldest] = this.#idle;
    this.#idle.delete(oldest);
    this.evicted += 1;
    oldest.socket.destroy();
  }
}
