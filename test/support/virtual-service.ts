/**
 * A remote client and three nodes' RESP servers in virtual time. The nodes share one shard, which works through its calls
 * in order at a set cost. The client's links share a set bandwidth. Like release 0.8, the shard admits everything.
 */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { BYTES_RECEIVER, callCommand, callQuery, type Receiver } from '../../src/api/calls.ts';
import type { ReadOptions } from '../../src/api/options.ts';
import { type Client, openClient } from '../../src/client/client.ts';
import { HttpClient } from '../../src/client/http-client.ts';
import type { PoolNode } from '../../src/client/node-pool.ts';
import { RunConnection } from '../../src/server/resp/run-connection.ts';
import { RespServer } from '../../src/server/resp/server.ts';
import { encodeRequest } from '../../src/wire/kv/request.ts';
import { KvCluster } from './kv-cluster.ts';
import { VirtualTimers } from './virtual-timers.ts';

const TICK_MS = 10;
const SETTLE_MS_MAX = 100_000;
const MACHINE_BYTE = 0x77;
const URLS = [1, 2, 3].map((port) => `http://127.0.0.1:${port}`);

/** A command or query of a user's machine, which the shard echoes. */
export const plain = (n: number): Uint8Array => Uint8Array.of(MACHINE_BYTE, n >> 8, n & 255, MACHINE_BYTE);
/** Sends a payload that is already built, such as one of `withId`. `propose` would take it as a value. */
export const submit = (client: Client, payload: Uint8Array, options?: ReadOptions): Promise<Uint8Array> =>
  callCommand(client, 'k', payload, BYTES_RECEIVER, options);
export const withId = (n: number): Uint8Array => encodeRequest(new Uint8Array(16), new Uint8Array(8), 1000, plain(n));

/** One direction of the client's links. Bytes arrive in the order in which they were written. */
class Line {
  bytesPerMs = Number.POSITIVE_INFINITY;
  carried = 0;
  readonly queue: { to: EventEmitter; bytes: Buffer }[] = [];

  tick(): void {
    for (let credit = TICK_MS * this.bytesPerMs; credit > 0 && this.queue.length > 0;) {
      const [first] = this.queue;
      const part = first.bytes.subarray(0, credit);
      first.bytes = first.bytes.subarray(part.length);
      if (first.bytes.length === 0) this.queue.shift();
      credit -= part.length;
      this.carried += part.length;
      first.to.emit('data', part);
    }
  }
}

function socketOn(line: Line, other: () => EventEmitter): Socket {
  const self = (): unknown => socket;
  const idle = ['unref', 'setNoDelay', 'setTimeout', 'setKeepAlive', 'cork', 'uncork', 'pause', 'resume', 'end'];
  const socket = Object.assign(new EventEmitter(), Object.fromEntries(idle.map((name) => [name, self])), {
    ...{ destroyed: false, writable: true, writableLength: 0, isPaused: () => false },
    destroy: () => Object.assign(socket, { destroyed: true, writable: false }),
    write(bytes: Buffer | string, _encoding?: string, done?: () => void) {
      line.queue.push({ to: other(), bytes: Buffer.from(bytes as string, 'latin1') });
      if (done) process.nextTick(done);
    },
  }) as unknown as Socket;
  return socket;
}

export interface Call {
  node: number;
  /** The number in a command or query of the user's machine. */
  n: number | undefined;
  options: ReadOptions;
}

export class VirtualService implements AsyncDisposable {
  readonly time = new VirtualTimers();
  readonly uplink = new Line();
  readonly downlink = new Line();
  readonly cluster = new KvCluster(1, true, true);
  readonly servers = [1, 2, 3].map((id) => this.#serve(id));
  readonly client = this.connect();
  /** The time for which a call of the user's machine occupies the shard, and a further delay of every call. */
  costMs = 0;
  delayMs = 0;
  /** The calls that have reached the nodes. */
  readonly calls: Call[] = [];
  /** Returns an error with which the node refuses the call, or 'silence'. */
  intercept: (call: Call) => Error | 'silence' | undefined = () => undefined;
  connections = 0;
  #freeAtMs = 0;
  readonly #working: { dueMs: number; finish(): void }[] = [];
  readonly #real = { upgrade: HttpClient.prototype.upgrade, attempt: HttpClient.prototype.attempt };

  constructor() {
    // The cluster's clock began before virtual time did.
    this.cluster.advance(1000 - this.cluster.logTimeMs);
    HttpClient.prototype.upgrade = async ({ url }: PoolNode) => this.dial(Number(url.port));
    HttpClient.prototype.attempt = async () => new Uint8Array();
    setInterval(() => {
      while (this.#working[0]?.dueMs <= performance.now()) this.#working.shift()?.finish();
      this.uplink.tick();
      this.downlink.tick();
    }, TICK_MS);
  }

  connect(): Client {
    return openClient({ url: URLS });
  }

  dial(id: number): Socket {
    this.connections += 1;
    const near: Socket = socketOn(this.uplink, () => far);
    const far: Socket = socketOn(this.downlink, () => near);
    this.servers[id - 1].add(new RunConnection(this.servers[id - 1], far, undefined));
    return near;
  }

  /** Lets time pass until `work` has settled. */
  async settle<T>(work: Promise<T>): Promise<T> {
    let isOver = false;
    const end = (): void => {
      isOver = true;
    };
    work.then(end, end);
    for (const endMs = this.time.nowMs + SETTLE_MS_MAX; !isOver; await this.time.pass(TICK_MS))
      if (this.time.nowMs > endMs) throw new Error('The call did not end.');
    return work;
  }

  #serve(node: number): RespServer {
    const send =
      (run: 'apply' | 'query') =>
      <C>(key: string, payload: Uint8Array, to: Receiver<C>, context: C, options: ReadOptions = {}): void => {
        const bytes = Uint8Array.from(payload);
        const end = bytes.subarray(-4);
        const n = end[0] === MACHINE_BYTE && end[3] === MACHINE_BYTE ? 256 * end[1] + end[2] : undefined;
        const call = { node, n, options };
        this.calls.push(call);
        const failure = this.intercept(call);
        if (failure instanceof Error) to.fail(context, failure);
        if (failure !== undefined) return;
        this.#freeAtMs = Math.max(this.#freeAtMs, performance.now()) + (n === undefined ? 0 : this.costMs);
        const finish = (): void => {
          const reply = n === undefined ? this.cluster[run](key, bytes) : end;
          to.reply(context, reply, 0, reply.length);
        };
        this.#working.push({ dueMs: this.#freeAtMs + this.delayMs, finish });
      };
    const machine = { kind: 'raw' };
    const sender = { sendCommand: send('apply'), sendQuery: send('query') };
    const target = {
      ...{ ...sender, routing: this.cluster.routing, propose() {} },
      read: (key: string, query: Uint8Array, options?: ReadOptions) =>
        callQuery(sender, key, query, BYTES_RECEIVER, options),
      status: () => ({ id: node, machine, shards: [{ shard: 0, leader: 1 }] }),
    };
    return new RespServer({ target: target as never, payloadBytesMax: 1 << 20, timeoutMs: 10_000 });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.client.close();
    Object.assign(HttpClient.prototype, this.#real);
    this.time[Symbol.dispose]();
  }
}
