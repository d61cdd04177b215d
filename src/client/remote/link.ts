/**
 * One connection to a node that was upgraded from HTTP to the pipelined RESP protocol. Responses arrive as push
 * messages in any order, and are matched to requests by a numeric tag; see api/resp-runs.ts.
 */
import type { Socket } from 'node:net';
import {
  ALL_ANSWERED,
  encodeHello,
  encodeRunRequest,
  encodeUnwatch,
  encodeWatch,
  type NodeHello,
  type PushKind,
  PushReader,
  type RunMode,
  readError,
} from '../../api/resp-runs.ts';
import { SynodError } from '../../base/errors.ts';
import type { Cancellation } from './node-pool.ts';

/**
 * While any watch is waiting, the node is pinged at this interval. The watches fail if the node has sent nothing by the
 * time of the next ping.
 */
const PING_MS = 500;
/**
 * How long a node may send nothing, while a response is outstanding, before its connection counts as dead. The
 * connection is checked against this limit, and closed, whenever a request is aborted or fails.
 */
const SILENCE_MS_MAX = 5000;

interface Pending {
  kind: 'read' | 'write' | 'watch';
  resolve(body: Buffer): void;
  reject(error: SynodError): void;
}

export class RespLink {
  /** False once the node has announced its shutdown or the connection has closed. */
  isUsable = true;
  readonly #socket: Socket;
  readonly #origin: string;
  readonly #pending = new Map<number, Pending>();
  #tag = 0;
  #watches = 0;
  #pinger: NodeJS.Timeout | undefined;
  /**
   * The time since which the node has owed a response without sending any data. It is set when a request is sent, and
   * reset to undefined whenever data arrives.
   */
  #silentSince: number | undefined;

  constructor(socket: Socket, origin: string) {
    this.#socket = socket;
    this.#origin = origin;
    const reader = new PushReader((kind, tag, body) => this.#onPush(kind, tag, body));
    // Unref the socket so that an idle client does not keep the process alive. While calls are pending, their timeout
    // timers keep the process alive.
    socket.unref().setNoDelay(true).setTimeout(0);
    socket.on('data', (chunk: Buffer) => {
      this.#silentSince = undefined;
      try {
        reader.read(chunk);
      } catch {
        this.close();
      }
    });
    socket.on('error', () => {});
    socket.on('end', () => this.close()).on('close', () => this.close());
  }

  async hello(signal?: AbortSignal): Promise<NodeHello> {
    return JSON.parse((await this.#request('read', encodeHello, signal)).toString()) as NodeHello;
  }

  /** Sends a batch of commands or queries as one SYNOD.RUN request, and resolves with the encoded replies. */
  run(
    shard: number,
    mode: RunMode,
    timeoutMs: number,
    payloads: readonly Uint8Array[],
    signal: Cancellation,
  ): Promise<Buffer> {
    const encode = (tag: number): Buffer => encodeRunRequest(tag, shard, mode, timeoutMs, payloads);
    return this.#request(mode === 'write' ? 'write' : 'read', encode, signal);
  }

  /** Resolves when the shard's revision passes `after`. Rejects if the node falls silent or has no leader. */
  async watch(shard: number, after: number, signal: AbortSignal): Promise<void> {
    this.#watches += 1;
    this.#pinger ??= setInterval(() => this.#ping(), PING_MS);
    this.#pinger.ref();
    try {
      await this.#request('watch', (tag) => encodeWatch(tag, shard, after), signal);
    } finally {
      this.#watches -= 1;
      if (this.#watches === 0) this.#pinger?.unref();
    }
  }

  close(): void {
    this.isUsable = false;
    this.#socket.destroy();
    this.#stopPinging();
    for (const { kind, reject } of [...this.#pending.values()]) reject(this.#lost(kind === 'write'));
  }

  #ping(): void {
    if (this.#watches === 0) this.#stopPinging();
    else if (this.#silentSince === undefined) this.hello().catch(() => {});
    else if (performance.now() - this.#silentSince >= PING_MS / 2) {
      for (const { kind, reject } of [...this.#pending.values()]) if (kind === 'watch') reject(this.#lost(false));
    }
  }

  #stopPinging(): void {
    clearInterval(this.#pinger);
    this.#pinger = undefined;
  }

  #request(kind: Pending['kind'], encode: (tag: number) => Buffer | string, signal?: Cancellation): Promise<Buffer> {
    if (!this.isUsable || signal?.aborted) return Promise.reject(this.#lost(false));
    this.#tag += 1;
    const tag = this.#tag;
    return new Promise((resolve, reject) => {
      const onAbort = (): void => pending.reject(this.#lost(kind === 'write'));
      const pending: Pending = {
        kind,
        resolve: (body) => {
          this.#pending.delete(tag);
          signal?.removeEventListener('abort', onAbort);
          resolve(body);
        },
        reject: (error) => {
          this.#pending.delete(tag);
          signal?.removeEventListener('abort', onAbort);
          reject(error);
          if (!this.isUsable) return;
          if (kind === 'watch') this.#socket.write(encodeUnwatch(tag));
          if (performance.now() - (this.#silentSince ?? Number.POSITIVE_INFINITY) > SILENCE_MS_MAX) this.close();
        },
      };
      this.#pending.set(tag, pending);
      signal?.addEventListener('abort', onAbort);
      if (kind !== 'watch') this.#silentSince ??= performance.now();
      this.#socket.write(encode(tag));
    });
  }

  #onPush(kind: PushKind, tag: number, body: Buffer): void {
    // A push message with tag 0 answers no request. It announces that the node is shutting down or that the client's
    // access token was revoked, and the node then closes the connection.
    if (tag === 0) this.#onClosing(kind === 'closing' && body.toString() === ALL_ANSWERED);
    else if (kind === 'error') this.#pending.get(tag)?.reject(asNodeFailure(readError(body)));
    else this.#pending.get(tag)?.resolve(body);
  }

  #onClosing(isAllAnswered: boolean): void {
    this.isUsable = false;
    // A retry could not find out that a write was never executed if the node has closed in order to reshard.
    if (isAllAnswered) for (const { reject } of [...this.#pending.values()]) reject(this.#lost(false));
  }

  #lost(isWrite: boolean): SynodError {
    const what = `The connection to ${this.#origin} was closed or is silent.`;
    if (isWrite) return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', `${what} The command may or may not take effect.`);
    return new SynodError('ERR_SYNOD_UNREACHABLE', `${what} Try again.`);
  }
}

/**
 * Converts a node's ERR_SYNOD_CLOSED to ERR_SYNOD_UNREACHABLE, because the caller would take the former to mean that
 * its own client is closed.
 */
export function asNodeFailure(error: SynodError): SynodError {
  return error.code === 'ERR_SYNOD_CLOSED' ? new SynodError('ERR_SYNOD_UNREACHABLE', error.message) : error;
}
