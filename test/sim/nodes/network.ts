/** TCP between simulated hosts: ordered bytes with latency, refused connections, resets and partitions. */
import { EventEmitter } from 'node:events';
import { Duplex } from 'node:stream';
import { systemError } from './disk.ts';
import type { Resource, Thread, World } from './world.ts';

const ADDRESS = '127.0.0.1';

export class Network {
  readonly world: World;
  readonly listeners = new Map<number, SimServer>();
  readonly sockets = new Set<SimSocket>();
  /** The hosts that can reach no other host. */
  readonly isolated = new Set<number>();
  /** The highest one-way latency in milliseconds. */
  latencyMs = 1;

  constructor(world: World) {
    this.world = world;
  }

  isCut(one: Thread, other: Thread): boolean {
    return this.isolated.has(one.process.host) || this.isolated.has(other.process.host);
  }

  latency(): number {
    return this.latencyMs * (0.2 + 0.8 * this.world.prng.float());
  }

  /** `net.connect`. Across a partition it gets no answer. */
  connect({ port }: { port: number }): SimSocket {
    const socket = new SimSocket(this, this.world.current);
    this.world.schedule(socket.thread, this.latency(), () => {
      const server = this.listeners.get(port);
      if (socket.destroyed) return;
      if (server === undefined) socket.destroy(systemError('ECONNREFUSED', `${ADDRESS}:${port}`));
      else if (!this.isCut(socket.thread, server.thread)) {
        const accepted = new SimSocket(this, server.thread);
        socket.peer = accepted;
        accepted.peer = socket;
        this.world.schedule(server.thread, 0, () => server.emit('connection', accepted));
        socket.emit('connect');
      }
    });
    return socket;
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

  listen({ port }: { port: number }, onListening: () => void): void {
    const { listeners, world } = this.#network;
    if (this.thread.isDead) return;
    if (listeners.has(port)) {
      world.schedule(this.thread, 0, () => this.emit('error', systemError('EADDRINUSE', `${ADDRESS}:${port}`)));
      return;
    }
    this.#port = port;
    listeners.set(port, this);
    this.thread.resources.add(this);
    world.schedule(this.thread, 0, onListening);
  }

  address(): object {
    return { address: ADDRESS, port: this.#port };
  }

  close(): void {
    if (this.thread.resources.delete(this)) this.#network.listeners.delete(this.#port);
  }

  abort(): void {
    this.close();
  }
}

class SimSocket extends Duplex implements Resource {
  readonly name = 'a socket';
  readonly remoteAddress = ADDRESS;
  readonly thread: Thread;
  /** Undefined before the connection is made, and once nothing more can reach the other end. */
  peer: SimSocket | undefined;
  readonly #network: Network;
  #lastArrival = 0;

  constructor(network: Network, thread: Thread) {
    super({ allowHalfOpen: false });
    this.#network = network;
    this.thread = thread;
    thread.resources.add(this);
    network.sockets.add(this);
  }

  setNoDelay(): void {}

  override _read(): void {}

  override _writev(chunks: { chunk: Uint8Array }[], done: () => void): void {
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
    const { world } = this.#network;
    if (peer === undefined) return;
    const isCut = this.#network.isCut(this.thread, peer.thread);
    if (isCut || bytes === null) this.peer = undefined;
    if (isCut) return;
    // The small gap keeps rounding from reordering two arrivals.
    this.#lastArrival = Math.max(this.#lastArrival + 1e-6, world.now + this.#network.latency());
    world.schedule(peer.thread, this.#lastArrival - world.now, () => peer.destroyed || peer.push(bytes));
  }
}
