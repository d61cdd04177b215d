/** TCP between simulated hosts: ordered bytes with latency and bandwidth, refused connections, resets and partitions. */
import { EventEmitter } from 'node:events';
import type { Server } from 'node:http';
import { Duplex } from 'node:stream';
import { systemError } from './disk.ts';
import type { Resource, Thread, World } from './world.ts';

const ADDRESS = '127.0.0.1';
/** A slow socket delivers a large write in parts of this size. */
const SEGMENT_BYTES = 1 << 14;

export class Network {
  readonly world: World;
  readonly listeners = new Map<number, SimServer>();
  readonly sockets = new Set<SimSocket>();
  /** The hosts that can reach no other host. */
  readonly isolated = new Set<number>();
  /** The highest one-way latency in milliseconds. */
  latencyMs = 1;
  /** The rate in bytes per millisecond at which each socket of a slow host sends. */
  readonly slow = new Map<number, number>();
  /** The same for each socket that sends to such a host. */
  readonly slowTo = new Map<number, number>();
  /** The bytes that have been sent to each host. */
  readonly received = new Map<number, number>();
  /** When the last of all bytes that have been sent arrives. The backlog of a slow link outlasts its slowness. */
  drainedMs = 0;
  /** The sockets that have carried HTTP. */
  readonly httpSockets = new Set<SimSocket>();
  #ports = 0;

  constructor(world: World) {
    this.world = world;
  }

  isCut(one: Thread, other: Thread): boolean {
    return this.isolated.has(one.process.host) || this.isolated.has(other.process.host);
  }

  /** Returns a port for the local end of a connection. */
  nextPort(): number {
    this.#ports += 1;
    return this.#ports;
  }

  latency(): number {
    return this.latencyMs * (0.2 + 0.8 * this.world.prng.float());
  }

  /** `net.connect`. Across a partition it gets no answer. */
  connect({ port }: { port: number | string }): SimSocket {
    const socket = new SimSocket(this, this.world.current);
    socket.connecting = true;
    this.world.schedule(socket.thread, this.latency(), () => {
      const server = this.listeners.get(Number(port));
      if (socket.destroyed) return;
      if (server === undefined) socket.destroy(systemError('ECONNREFUSED', `${ADDRESS}:${port}`));
      else if (!this.isCut(socket.thread, server.thread)) {
        const accepted = new SimSocket(this, server.thread);
        socket.peer = accepted;
        accepted.peer = socket;
        // The program learns nothing of a connection that is reset before it is accepted.
        const ignore = (): void => {};
        accepted.on('error', ignore);
        const accept = () => accepted.destroyed || server.emit('connection', accepted.off('error', ignore));
        this.world.schedule(server.thread, 0, accept);
        socket.connecting = false;
        socket.emit('connect');
      }
    });
    return socket;
  }

  /** Frees the HTTP parsers at the end of a run. Each is a root for the garbage collector, and leads to the whole run. */
  release(): void {
    for (const socket of this.httpSockets) {
      const { parser } = socket as { parser?: { socket: unknown; remove(): void; close(): void } | null };
      if (parser?.socket !== socket) continue;
      parser.remove();
      parser.close();
    }
    this.httpSockets.clear();
  }

  /** Resets a random connection, if there is one. */
  resetOne(): void {
    if (this.sockets.size === 0) return;
    const socket = this.world.prng.pick([...this.sockets]);
    this.world.schedule(socket.thread, 0, () => socket.destroy(systemError('ECONNRESET', ADDRESS)));
  }
}

export class SimServer extends EventEmitter implements Resource {
  readonly name = 'a listener';
  readonly thread: Thread;
  readonly #network: Network;
  #port = 0;

  constructor(network: Network, onConnection: (socket: SimSocket) => void) {
    super();
    this.#network = network;
    this.thread = network.world.current;
    this.on('connection', onConnection);
  }

  listen({ port }: { port: number }, onListening?: () => void): this {
    const { listeners, world } = this.#network;
    if (this.thread.isDead) return this;
    if (listeners.has(port)) {
      world.schedule(this.thread, 0, () => this.emit('error', systemError('EADDRINUSE', `${ADDRESS}:${port}`)));
      return this;
    }
    this.#port = port;
    listeners.set(port, this);
    this.thread.resources.add(this);
    world.schedule(this.thread, 0, onListening ?? (() => this.emit('listening')));
    return this;
  }

  address(): object {
    return { address: ADDRESS, port: this.#port };
  }

  close(): this {
    if (this.thread.resources.delete(this)) this.#network.listeners.delete(this.#port);
    if (!this.thread.isDead) this.#network.world.schedule(this.thread, 0, () => this.emit('close'));
    return this;
  }

  abort(): void {
    this.close();
  }
}

/** Makes a real HTTP server take its connections from the simulated network. */
export function simulateListener(server: Server, network: Network): Server {
  const sockets = new Set<SimSocket>();
  const listener = new SimServer(network, (socket) => {
    sockets.add(socket.once('close', () => sockets.delete(socket)));
    network.httpSockets.add(socket);
    server.emit('connection', socket);
  });
  for (const event of ['listening', 'error']) listener.on(event, (...args) => server.emit(event, ...args));
  const busy = new WeakSet<object>();
  server.on('request', ({ socket }, response) => {
    busy.add(socket);
    response.once('close', () => busy.delete(socket));
  });
  server.on('upgrade', ({ socket }) => sockets.delete(socket as unknown as SimSocket));
  Object.defineProperty(server, 'listening', { get: () => listener.thread.resources.has(listener) });
  return Object.assign(server, {
    listen: listener.listen.bind(listener),
    address: listener.address.bind(listener),
    async close(onClosed: () => void) {
      listener.close();
      while (sockets.size > 0) await network.world.sleep(1);
      onClosed();
    },
    closeIdleConnections() {
      for (const socket of sockets) if (!busy.has(socket)) socket.destroy();
    },
    closeAllConnections() {
      for (const socket of sockets) socket.destroy();
    },
  });
}

class SimSocket extends Duplex implements Resource {
  readonly name = 'a socket';
  readonly remoteAddress = ADDRESS;
  readonly remotePort: number;
  readonly thread: Thread;
  connecting = false;
  /** Undefined before the connection is made, and once nothing more can reach the other end. */
  peer: SimSocket | undefined;
  readonly #network: Network;
  #lastArrival = 0;

  constructor(network: Network, thread: Thread) {
    super({ allowHalfOpen: false });
    this.#network = network;
    this.thread = thread;
    this.remotePort = network.nextPort();
    thread.resources.add(this);
    network.sockets.add(this);
  }

  setNoDelay(): this {
    return this;
  }

  setKeepAlive(): this {
    return this;
  }

  setTimeout(): this {
    return this;
  }

  ref(): this {
    return this;
  }

  unref(): this {
    return this;
  }

  override _read(): void {}

  override _writev(chunks: { chunk: Uint8Array }[], done: () => void): void {
    if (this.connecting) {
      this.once('connect', () => this._writev(chunks, done));
      return;
    }
    if (!this.thread.isDead) this.#send(Buffer.concat(chunks.map(({ chunk }) => chunk)));
    done();
  }

  override _final(done: () => void): void {
    this.#send(null);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.abort(false);
    done(error);
  }

  abort(isSilent: boolean): void {
    if (!isSilent) this.#send(null);
    this.peer = undefined;
    this.thread.resources.delete(this);
    this.#network.sockets.delete(this);
  }

  /** `null` ends the stream. After a partition has swallowed some bytes, no later ones arrive. */
  #send(bytes: Buffer | null): void {
    const { peer } = this;
    const { slow, slowTo, received } = this.#network;
    if (peer === undefined) return;
    const isCut = this.#network.isCut(this.thread, peer.thread);
    if (isCut || bytes === null) this.peer = undefined;
    if (isCut) return;
    const { host } = peer.thread.process;
    const rate = Math.min(slow.get(this.thread.process.host) ?? Infinity, slowTo.get(host) ?? Infinity);
    received.set(host, (received.get(host) ?? 0) + (bytes?.length ?? 0));
    if (bytes === null || rate === Infinity) this.#carry(peer, bytes, rate);
    else
      for (let at = 0; at < bytes.length; at += SEGMENT_BYTES)
        this.#carry(peer, bytes.subarray(at, at + SEGMENT_BYTES), rate);
  }

  #carry(peer: SimSocket, bytes: Buffer | null, rate: number): void {
    const { world } = this.#network;
    // The small gap keeps rounding from reordering two arrivals.
    this.#lastArrival = Math.max(this.#lastArrival + 1e-6, world.now + this.#network.latency());
    this.#lastArrival += (bytes?.length ?? 0) / rate;
    this.#network.drainedMs = Math.max(this.#network.drainedMs, this.#lastArrival);
    world.schedule(peer.thread, this.#lastArrival - world.now, () => peer.destroyed || peer.push(bytes));
  }
}
