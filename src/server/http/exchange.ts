/**
 * Wraps one HTTP request and its response. It reads a body of bounded size, validates query parameters, and sends
 * errors as JSON.
 */

import { setMaxListeners } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { type ErrorCode, SynodError } from '../../base/errors.ts';
import { GrowingBytes } from '../../base/growing-bytes.ts';
import { TIMER_MS_MAX } from '../../base/limits.ts';
import { tooLarge } from '../../wire/command-size.ts';
import { wireDetailsOf } from '../../wire/refusals.ts';
import { HttpError } from '../http-error.ts';
import { SMALL_BODY_BYTES, type TransferBudget } from './transfer-budget.ts';

/** HTTP statuses by error code. Other errors get 503 if they are retryable, and otherwise 500. */
const STATUS_OF: Partial<Record<ErrorCode, number>> = {
  ERR_SYNOD_CONFIG: 400,
  ERR_SYNOD_MEMBERS: 400,
  ERR_SYNOD_KEY: 400,
  ERR_SYNOD_VALUE: 400,
  ERR_SYNOD_CROSS_SHARD: 400,
  ERR_SYNOD_NOT_FOUND: 404,
  ERR_SYNOD_ID_USED: 422,
  ERR_SYNOD_PRECONDITION: 412,
  ERR_SYNOD_REVISION_GONE: 410,
  ERR_SYNOD_PAYLOAD_TOO_LARGE: 413,
  ERR_SYNOD_REJECTED: 422,
  ERR_SYNOD_OUTCOME_UNKNOWN: 504,
  ERR_SYNOD_CLOSED: 503,
};

const MESSAGE_LENGTH_MAX = 1000;
/**
 * How long the server reads and discards the remaining body of a rejected request before it closes the connection. If
 * it closed earlier, the client might never see the response, because clients do not read while they are still sending.
 */
const UNWANTED_BODY_MS_MAX = 2000;

/**
 * The abort signal of each connection. All requests on a connection share it, because creating and aborting a signal
 * per request would take longer than writing a key to the kv store.
 */
const socketSignals = new WeakMap<Socket, AbortSignal>();

function signalOf(socket: Socket): AbortSignal {
  const known = socketSignals.get(socket);
  if (known !== undefined) return known;
  const controller = new AbortController();
  // Each pipelined request adds a listener to the signal, so the warning about too many listeners is turned off.
  setMaxListeners(0, controller.signal);
  if (socket.destroyed) controller.abort();
  else socket.once('close', () => controller.abort());
  socketSignals.set(socket, controller.signal);
  return controller.signal;
}

let turn: Promise<void> | undefined;

/**
 * Resolves once the current iteration of the event loop has read all sockets. Requests wait for this so that their
 * commands are replicated together as one batch.
 */
function endOfTurn(): Promise<void> {
  turn ??= new Promise((resolve) => {
    setImmediate(() => {
      turn = undefined;
      resolve();
    });
  });
  return turn;
}

const COMMON_HEADERS = {
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  'content-security-policy': "default-src 'self'; img-src data:; frame-ancestors 'none'",
};

export class HttpExchange {
  readonly request: IncomingMessage;
  /**
   * The host and port that the client addressed. They come from the request line if it has an absolute URL, and
   * otherwise from the Host header.
   */
  readonly authority: string;
  readonly path: string;
  readonly parameters: URLSearchParams;
  readonly #query: string;
  readonly #response: ServerResponse;
  readonly #budget: TransferBudget | undefined;
  #freeBody: (() => void) | undefined;
  #stream: AbortController | undefined;

  constructor(request: IncomingMessage, response: ServerResponse, budget?: TransferBudget) {
    this.#budget = budget;
    this.request = request;
    this.#response = response;
    const [, authority, target = ''] = /^(?:https?:\/\/([^/?]*))?(.*)$/is.exec(request.url ?? '/') ?? [];
    this.authority = authority ?? request.headers.host ?? '';
    const [path = '', query = ''] = split(target);
    this.path = path === '' ? '/' : path;
    this.#query = query;
    this.parameters = new URLSearchParams(query);
  }

  /** Aborted when the connection closes. It is shared by all requests on the connection. */
  get signal(): AbortSignal {
    return signalOf(this.request.socket);
  }

  /**
   * The abort signal of a long-running request, such as a watch. It is aborted with a SynodError when the client
   * disconnects or the server ends the request.
   */
  get streamSignal(): AbortSignal {
    this.#stream ??= new AbortController();
    return this.#stream.signal;
  }

  endStream(reason: Error): void {
    this.#stream ??= new AbortController();
    this.#stream.abort(reason);
  }

  /** The media type of the body, in lower case and without parameters. */
  get mediaType(): string {
    const [type = ''] = (this.request.headers['content-type'] ?? '').split(';');
    return type.trim().toLowerCase();
  }

  /** Reads the body into a borrowed buffer. Rejects with ERR_SYNOD_PAYLOAD_TOO_LARGE if it exceeds the sum of the arguments. */
  body(payloadBytesMax: number, headroom = 0): Promise<Uint8Array> {
    const { request } = this;
    const bytesMax = payloadBytesMax + headroom;
    const declared = Number(request.headers['content-length'] ?? bytesMax);
    if (declared > bytesMax) return Promise.reject(tooLarge(undefined, payloadBytesMax));
    return new Promise((resolve, reject) => {
      const received = new GrowingBytes(declared, true);
      let length = 0;
      request.on('data', (chunk: Uint8Array) => {
        length += chunk.length;
        if (length > bytesMax) return reject(tooLarge(undefined, payloadBytesMax));
        received.add(chunk);
        if (length > SMALL_BODY_BYTES && this.#freeBody === undefined) this.#awaitRoom(declared, received);
      });
      request.on('end', () => {
        const body = received.take();
        void endOfTurn().then(() => resolve(body));
      });
      request.on('error', reject);
      request.on('close', () => request.readableEnded || reject(new HttpError(400, 'The request body ended early.')));
    });
  }

  #awaitRoom(bytes: number, received: GrowingBytes): void {
    if (this.#budget === undefined) return;
    this.request.pause();
    this.#freeBody = this.#budget.claimRequest(bytes, () => {
      if (this.request.headers['content-length'] !== undefined) received.reserve(bytes);
      this.request.resume();
    });
  }

  /** Call it when the request's handler has ended, and so no longer holds the body. */
  release(): void {
    this.#freeBody?.();
    this.#freeBody = () => {};
  }

  /**
   * Like `answer` with status 200, for the result of a read.
   *
   * @throws {SynodError} `ERR_SYNOD_FULL` if the result is large, and clients have left too much unread.
   */
  answerRead(type: string, content: Uint8Array, headers?: Record<string, string>): void {
    this.reserveFor(content);
    this.answer(200, type, content, headers);
  }

  /** Counts the result of a read as unread until the response has ended. It throws as `answerRead` does. */
  reserveFor(content: Uint8Array): void {
    if (content.length > SMALL_BODY_BYTES && this.#budget !== undefined && !this.signal.aborted) {
      const { signal } = this;
      const free = this.#budget.claimResponse(content.length);
      const onEnd = (): void => {
        signal.removeEventListener('abort', onEnd);
        this.#response.off('close', onEnd);
        free();
      };
      // A pipelined response that has not had its turn emits no event when the connection closes.
      signal.addEventListener('abort', onEnd);
      this.#response.on('close', onEnd);
    }
  }

  text(name: string): string {
    const value = this.parameters.get(name);
    if (value === null) throw new HttpError(400, `Missing parameter ${name}. Add ?${name}=… to the URL.`);
    // Invalid UTF-8, such as half an emoji, is decoded as U+FFFD, so distinct keys would be one.
    if (value.includes('\ufffd') && !isPercentEncoded(this.#query))
      throw new HttpError(400, `Invalid ${name}: expected percent-encoded UTF-8.`);
    return value;
  }

  /** Returns a query parameter that must be one of `words`. The first word is the default. */
  word(name: string, words: readonly string[]): string {
    const value = this.parameters.get(name) ?? (words[0] as string);
    if (words.includes(value)) return value;
    throw new HttpError(400, `Invalid ${name}: expected one of ${words.join(', ')}, got ${JSON.stringify(value)}.`);
  }

  /** Returns an integer query parameter. `preset` is its default; without one, the parameter is required. */
  integer(name: string, min: number, max: number, preset?: number): number {
    const words = this.parameters.get(name);
    if (words === null && preset !== undefined) return preset;
    const value = /^\d{1,15}$/.test(words ?? '') ? Number(words) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new HttpError(
      400,
      `Invalid ${name}: expected an integer from ${min} to ${max}, got ${JSON.stringify(words)}.`,
    );
  }

  /** Returns the `timeout` parameter in milliseconds. */
  timeout(preset: number): number {
    return this.integer('timeout', 1, TIMER_MS_MAX, preset);
  }

  /** Begins a streaming response with status 200 and the content type `type`. */
  stream(type: string): ServerResponse {
    // Without the `x-accel-buffering` header, nginx would buffer the stream.
    this.#response.writeHead(200, { 'content-type': type, 'x-accel-buffering': 'no', ...COMMON_HEADERS });
    this.#response.flushHeaders();
    return this.#response;
  }

  answer(status: number, type: string, content: Uint8Array | string, headers: Record<string, string> = {}): void {
    const response = this.#response;
    if (response.headersSent || response.destroyed) return;
    const entity = status === 304 ? {} : { 'content-type': type, 'content-length': Buffer.byteLength(content) };
    const isEarly = !this.request.complete;
    if (isEarly) response.setHeader('connection', 'close');
    response.writeHead(status, { ...entity, ...COMMON_HEADERS, ...headers });
    if (isEarly) this.#answerEarly(content);
    else response.end(content);
  }

  /**
   * Sends the response while the client is still sending its request body, and discards the remaining body for a
   * limited time. Closing the connection at once would reset it, and the client could lose the response.
   */
  #answerEarly(content: Uint8Array | string): void {
    const { request } = this;
    const response = this.#response;
    response.flushHeaders();
    response.write(content);
    const end = (): void => {
      clearTimeout(timer);
      response.end();
    };
    const timer = setTimeout(end, UNWANTED_BODY_MS_MAX);
    request.once('end', end).once('close', end).resume();
  }

  json(status: number, content: object): void {
    this.answer(status, 'application/json', `${JSON.stringify(content)}\n`);
  }

  /** Sends the error as JSON and returns the status. `ownStatus` overrides the usual status for the error. */
  fail(error: unknown, ownStatus?: number): number {
    const { status: usualStatus, code, message, retryable } = describe(error);
    const status = ownStatus ?? usualStatus;
    if (!this.#response.headersSent) {
      if (status === 503) this.#response.setHeader('retry-after', '1');
      if (status === 401) this.#response.setHeader('www-authenticate', 'Bearer');
      if (error instanceof HttpError && error.allow !== undefined) this.#response.setHeader('allow', error.allow);
    }
    const details = error instanceof SynodError && wireDetailsOf(error);
    this.json(status, { error: { code, message: message.slice(0, MESSAGE_LENGTH_MAX), retryable, ...details } });
    return status;
  }
}

function split(url: string): [string, string] {
  const at = url.indexOf('?');
  return at < 0 ? [url, ''] : [url.slice(0, at), url.slice(at + 1)];
}

function describe(error: unknown): { status: number; code: string; message: string; retryable: boolean } {
  if (error instanceof HttpError) {
    return { status: error.status, code: error.code, message: error.message, retryable: false };
  }
  if (error instanceof SynodError) {
    const { code, message, retryable } = error;
    return { status: STATUS_OF[code] ?? (retryable ? 503 : 500), code, message, retryable };
  }
  const message = error instanceof Error ? error.message : String(error);
  return { status: 500, code: 'ERR_SYNOD_INVARIANT', message, retryable: false };
}

function isPercentEncoded(text: string): boolean {
  try {
    decodeURIComponent(text);
    return true;
  } catch {
    // reason: the exception is the answer.
    return false;
  }
}
