/** A TCP echo server in another thread. It measures a loopback round trip with `node:net` at both ends. */
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { Worker } from 'node:worker_threads';

const MESSAGE = Buffer.alloc(64);

export class LoopbackEcho {
  readonly #worker: Worker;
  readonly #socket: Socket;

  private constructor(worker: Worker, socket: Socket) {
    this.#worker = worker;
    this.#socket = socket;
  }

  static async open(): Promise<LoopbackEcho> {
    const worker = new Worker(new URL('./loopback-thread.js', import.meta.url));
    const [port] = (await once(worker, 'message')) as [number];
    const socket = connect({ host: '127.0.0.1', port, noDelay: true });
    await once(socket, 'connect');
    return new LoopbackEcho(worker, socket);
  }

  /** Returns the microseconds for a round trip of 64 bytes. */
  async roundTrip(): Promise<number> {
    const start = performance.now();
    this.#socket.write(MESSAGE);
    await once(this.#socket, 'data');
    return (performance.now() - start) * 1e3;
  }

  async close(): Promise<void> {
    this.#socket.destroy();
    await this.#worker.terminate();
  }
}
