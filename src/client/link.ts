/**
 * One connection to a node that was upgraded from HTTP to the pipelined RESP protocol. Responses arrive as push
 * messages in any order, and are matched to requests by a numeric tag; see wire/resp-runs.ts.
 *
 * A request counts as advancing while the connection or the node is busy with it or with earlier requests. Those run
 * out, so other traffic cannot hide a request that is stuck.
 */

import type { Socket } from 'node:net';
import { SynodError } from '../base/errors.ts';
import { InFlightMap } from '../base/in-flight-map.ts';
import {
  ALL_ANSWERED,
  encodeHello,
  encodeRunRequest,
  encodeUnwatch,
  encodeWatch,
  NOTICE_BACKOFF,
  NOTICE_MS,
  type NodeHello,
  type PushKind,
  PushReader,
  type RunMode,
  readError,
  startsWithReply,
} from '../wire/resp-runs.ts';
import { type Backlog, LinkMonitor } from './link-monitor.ts';
import type { Cancellation, PoolRequest } from './node-pool.ts';

interface Pending {
  kind: PoolRequest<unknown>['kind'] | 'watch';
  /** The size of the request, and the number of its commands or queries. */
  bytes: number;
  records: number;
  sentAtMs: number;
  signal: Cancellation | undefined;
  resolve(body: Buffer): void;
  reject(error: SynodError): void;
}

const isWrite = (kind: Pending['kind']): boolean => kind === 'write' || kind === 'idempotent';

export class RespLink {
  /** False once the node has announced its shutdown or the connection has closed. */
  isUsable = true;
  readonly #socket: Socket;
  readonly #origin: string;
  readonly #pending = new InFlightMap<number, Pending>();
  #tag = 0;
  #watches = 0;
  #progressAtMs = Number.NEGATIVE_INFINITY;
  readonly #monitor: LinkMonitor;

  /** `tryNewConnection` tells a dead connection from a silent node; see link-monitor.ts. */
  constructor(socket: Socket, origin: string, tryNewConnection: () => Promise<boolean>) {
    this.#socket = socket;
    this.#origin = origin;
    this.#monitor = new LinkMonitor({
      hasPending: () => this.#pending.size > 0,
      backlog: () => this.#backlog(),
      ping: () => this.hello(),
      tryNewConnection,
      onSuspect: () => this.#endWatches(),
      onDead: () => this.close(),
    });
    const reader = new PushReader((kind, tag, body) => this.#onPush(kind, tag, body));
    // Unref the socket so that an idle client does not keep the process alive. While calls are pending, their timeout
    // timers keep the process alive.
    socket.unref().setNoDelay(true).setTimeout(0);
    socket.on('data', (chunk: Buffer) => {
      this.#monitor.onData();
      try {
        reader.read(chunk);
        if (reader.partialTag > 0) this.#noteProgress(reader.partialTag);
      } catch {
        this.close();
      }
    });
    socket.on('error', () => {});
    socket.on('end', () => this.close()).on('close', () => this.close());
  }

  /** True after a long idle time, a suspension of this host, or an unanswered ping. */
  get isInDoubt(): boolean {
    return this.#monitor.isInDoubt;
  }

  async hello(signal?: Cancellation): Promise<NodeHello> {
    return JSON.parse((await this.#request('read', (tag) => [encodeHello(tag)], signal)).toString()) as NodeHello;
  }

  /** Sends a batch of commands or queries as one SYNOD.RUN request, and resolves with the encoded replies. */
  run(
    shard: number,
    mode: RunMode,
    kind: PoolRequest<unknown>['kind'],
    timeoutMs: number,
    payloads: readonly Uint8Array[],
    signal: Cancellation,
  ): Promise<Buffer> {
    const encode = (tag: number): Uint8Array[] => encodeRunRequest(tag, shard, mode, timeoutMs, payloads);
    return this.#request(kind, encode, signal, payloads.length);
  }

  /** Resolves when the shard's revision passes `after`. Rejects if the node falls silent or has no leader. */
  async watch(shard: number, after: number, signal: AbortSignal): Promise<void> {
    this.#watches += 1;
    try {
      const moved = this.#request('watch', (tag) => [encodeWatch(tag, shard, after)], signal);
      this.#monitor.setRef(true);
      await moved;
    } finally {
      this.#watches -= 1;
      if (this.#watches === 0) this.#monitor.setRef(false);
    }
  }

  close(): void {
    this.isUsable = false;
    this.#socket.destroy();
    this.#monitor.stop();
    for (const { kind, reject } of this.#pending.values()) reject(this.#lost(isWrite(kind)));
  }

  #backlog(): Backlog {
    const backlog = { bytes: 0, records: 0, hasUnrepeatable: false };
    for (const { kind, bytes, records } of this.#pending.values()) {
      backlog.bytes += bytes;
      backlog.records += records;
      backlog.hasUnrepeatable ||= kind === 'write';
    }
    return backlog;
  }

  #endWatches(): void {
    for (const { kind, reject } of this.#pending.values()) if (kind === 'watch') reject(this.#lost(false));
  }

  #request(
    kind: Pending['kind'],
    encode: (tag: number) => (Uint8Array | string)[],
    signal?: Cancellation,
    records = 0,
  ): Promise<Buffer> {
    if (!this.isUsable || signal?.aborted) return Promise.reject(this.#lost(false));
    this.#tag += 1;
    const tag = this.#tag;
    return new Promise((resolve, reject) => {
      const onAbort = (): void => pending.reject(this.#lost(isWrite(kind)));
      const pieces = encode(tag);
      const pending: Pending = {
        kind,
        bytes: kind === 'watch' ? 0 : pieces.reduce((sum, { length }) => sum + length, 0),
        records,
        sentAtMs: performance.now(),
        signal,
        resolve: (body) => {
          this.#pending.delete(tag);
          signal?.removeEventListener('abort', onAbort);
          resolve(body);
        },
        reject: (error) => {
          this.#pending.delete(tag);
          signal?.removeEventListener('abort', onAbort);
          reject(error);
          if (this.isUsable && kind === 'watch') this.#socket.write(encodeUnwatch(tag));
        },
      };
      this.#pending.set(tag, pending);
      signal?.addEventListener('abort', onAbort);
      this.#monitor.onRequest();
      if (pieces.length > 1) this.#socket.cork();
      for (const piece of pieces) this.#socket.write(piece);
      if (pieces.length > 1) this.#socket.uncork();
    });
  }

  #onPush(kind: PushKind, tag: number, body: Buffer): void {
    const pending = this.#pending.get(tag);
    if (kind === 'receiving') this.#noteProgress(tag + 1);
    else if (kind === 'waiting') pending?.signal?.onProgress?.(NOTICE_BACKOFF * (performance.now() - pending.sentAtMs));
    else if (kind === 'running') pending?.signal?.onRunning?.(Number(body.toString()));
    // Any other push with tag 0 announces that the node is shutting down or that the client's access token was revoked.
    // The node then closes the connection.
    else if (tag === 0) this.#onClosing(kind === 'closing' && body.toString() === ALL_ANSWERED);
    else if (kind === 'error') pending?.reject(asNodeFailure(readError(body)));
    else pending?.resolve(body);
    if (kind === 'run' && startsWithReply(body)) this.#noteProgress(tag + 1);
  }

  /** Reports progress to the requests from `firstTag` on. It visits all requests, and so skips frequent calls. */
  #noteProgress(firstTag: number): void {
    if (this.#pending.size === 0 || performance.now() < this.#progressAtMs + NOTICE_MS / 2) return;
    this.#progressAtMs = performance.now();
    for (const [tag, { signal }] of this.#pending.entries()) if (tag >= firstTag) signal?.onProgress?.();
  }

  #onClosing(isAllAnswered: boolean): void {
    this.isUsable = false;
    // A retry could not find out that a write was never executed if the node has closed in order to reshard.
    if (isAllAnswered) for (const { reject } of this.#pending.values()) reject(this.#lost(false));
  }

  #lost(mayApply: boolean): SynodError {
    const what = `The connection to ${this.#origin} was closed or is silent.`;
    if (mayApply) return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', `${what} The command may or may not take effect.`);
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
