/**
 * The client's only retry loop, and the health record of each node. It knows nothing about the transport.
 *
 *   request ─▶ preferred node ─ fails ──────▶ next node; the failed node moves to the end of the order
 *                             └ is silent ──▶ next node as well, if the request is repeatable; the first answer wins
 *
 * An address may be a balancer's, so a `PoolNode` stands for one connection, and an address can have several.
 *
 * A node is silent only while an attempt shows no progress, because a copy would add to the load of a busy shard or a
 * narrow link. A slow attempt is never cancelled before the deadline. A node loses its rank only if it fails, or if it
 * is silent and a node that was asked later answers first.
 */

import { abortedUnsent, onAbort, timedOutUnsent } from '../api/deadline.ts';
import { SynodError } from '../base/errors.ts';
import { InFlightMap } from '../base/in-flight-map.ts';
import { rejected } from '../base/promises.ts';
import { SILENCE_STEP_MS } from './silence-timer.ts';

/** The health record of one connection to an address. */
export interface PoolNode {
  readonly url: URL;
  /**
   * The node's rank; requests go first to the node with the lowest value. When a node fails, it gets a higher value
   * than all others.
   */
  failure: number;
}

/**
 * The subset of AbortSignal that is needed to cancel one attempt of a request. Creating a real AbortSignal would cost
 * more than sending the request.
 */
export interface Cancellation {
  readonly aborted: boolean;
  addEventListener(type: 'abort', listener: () => void): void;
  removeEventListener(type: 'abort', listener: () => void): void;
  /** Reports that the attempt is advancing, and that no further sign of that is due for `quietMs`. */
  onProgress?(quietMs?: number): void;
  /** Reports that the node is running the request's query at this position. */
  onRunning?(position: number): void;
}

export class Canceller implements Cancellation {
  aborted = false;
  readonly #listeners = new Set<() => void>();

  addEventListener(_type: 'abort', listener: () => void): void {
    this.#listeners.add(listener);
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    this.#listeners.delete(listener);
  }

  abort(): void {
    this.aborted = true;
    for (const listener of this.#listeners) listener();
  }
}

class Attempt extends Canceller {
  /** The time from which the node counts as silent, if it has shown progress. */
  silentFromMs = Number.NEGATIVE_INFINITY;
  /** The last time at which its data, or that of an earlier request, crossed the link. */
  movedAtMs = Number.NEGATIVE_INFINITY;

  onProgress(quietMs = 0): void {
    this.silentFromMs = performance.now() + quietMs;
    if (quietMs === 0) this.movedAtMs = this.silentFromMs;
  }

  /** A copy of a slow query would block a second node. */
  onRunning(): void {
    this.onProgress(TIMEOUT_MS_MAX);
  }
}

/**
 * The TLS handshake with a node failed because of the TLS settings. The client tries the other nodes, but does not back
 * off and retry if all of them fail this way, because waiting would not help.
 */
export class HandshakeError extends SynodError {
  /** Marks instances of this class, because `instanceof` cannot tell subclasses of SynodError apart. */
  readonly isHandshake = true;

  constructor(message: string) {
    super('ERR_SYNOD_UNREACHABLE', message);
  }
}

/** A node belongs to another cluster, and has executed nothing. It is treated like a failed handshake. */
export class OtherCluster extends HandshakeError {
  readonly isOtherCluster = true;
}

/** A further connection to an address led to a node that the client already reaches. It never ends a call. */
export class DuplicateConnection extends SynodError {
  readonly isDuplicate = true;

  constructor(url: URL) {
    super('ERR_SYNOD_UNREACHABLE', `No other node answers at ${url.origin}.`);
  }
}

/** A node cannot answer this request yet, but serves others. It keeps its rank, and each other node is asked once. */
export class NotReady extends SynodError {
  readonly isNotReady = true;

  constructor(url: URL) {
    super('ERR_SYNOD_TIMEOUT', `An index is not ready at ${url.origin}. Try again.`);
  }
}

export interface PoolRequest<T> {
  /** Makes one attempt. Rejects with `ERR_SYNOD_OUTCOME_UNKNOWN` if a write may have taken effect. */
  send(node: PoolNode, signal: Cancellation, remainingMs: number): Promise<T>;
  /**
   * Decides when the request may be retried. A `write` is sent again only after a node has definitely rejected it. A
   * `read` or an `idempotent` write may be sent again at any time.
   */
  kind: 'read' | 'idempotent' | 'write';
  timeoutMs: number;
  signal?: AbortSignal | undefined;
  /**
   * For long polls and other slow requests: how many milliseconds a healthy node may take to answer. This time is added
   * to the delay after which a node counts as stalled.
   */
  holdMs?: number | undefined;
  /** For a small request that must not wait long. It goes to the next node after STALL_MS, even if this one is only busy. */
  isUrgent?: boolean | undefined;
  /** The attempts that are open at the deadline are awaited until no data has moved for `timeoutMs`. */
  isPersistent?: boolean | undefined;
  /** Called if the node is silent about a request of the kind `write`. */
  onStall?: (() => void) | undefined;
  /** Try each node at most once instead of retrying until the deadline. */
  isSinglePass?: boolean | undefined;
}

/** The longest delay that a Node.js timer accepts, minus a margin. It is about 24 days. */
export const TIMEOUT_MS_MAX = 2 ** 31 - 10_000;
/**
 * If a node has not answered after this many milliseconds, a repeatable request is also sent to another node. The delay
 * is short enough to renew a lock whose time to live is a few seconds.
 */
const STALL_MS = 400;
/**
 * The delay before a request is also sent to another node is at least this multiple of the average latency, so that
 * duplicate requests do not add to an overload.
 */
const STALL_LATENCIES = 4;
const LATENCY_WEIGHT = 1 / 16;
const RETRY_MS_MIN = 25;
const RETRY_MS_MAX = 250;

export class NodePool {
  /** The first connection to each address, followed by the further ones. */
  readonly nodes: readonly PoolNode[];
  readonly addresses: number;
  readonly #open = new InFlightMap<object, { end(reason: SynodError): void }>();
  #failures = 0;
  #latencyMs = 0;
  #isClosed = false;

  /** If there are fewer addresses than `connectionsMin`, each gets several connections. They are opened when needed. */
  constructor(urls: readonly URL[], connectionsMin = 1) {
    const length = urls.length * Math.ceil(connectionsMin / urls.length);
    this.nodes = Array.from({ length }, (_, i) => ({ url: urls[i % urls.length], failure: 0 }));
    this.addresses = urls.length;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get stallMs(): number {
    return Math.max(STALL_MS, Math.ceil(STALL_LATENCIES * this.#latencyMs));
  }

  /**
   * Returns the best-ranked node for which `excluded` returns false. Among nodes of equal rank, the first in the list
   * of URLs wins.
   */
  best(excluded: (node: PoolNode) => boolean): PoolNode | undefined {
    let best: PoolNode | undefined;
    for (const node of this.nodes)
      if (!excluded(node) && (best === undefined || node.failure < best.failure)) best = node;
    return best;
  }

  demote(node: PoolNode): void {
    this.#failures += 1;
    node.failure = this.#failures;
  }

  promote(node: PoolNode): void {
    node.failure = Math.min(...this.nodes.map(({ failure }) => failure)) - 1;
  }

  recordLatency(ms: number): void {
    this.#latencyMs += LATENCY_WEIGHT * (ms - this.#latencyMs);
  }

  /**
   * Runs a request with retries, and settles by its deadline unless it is persistent. If any attempt may have taken
   * effect, a failure is reported as an unknown outcome, never as a definite rejection.
   */
  run<T>(request: PoolRequest<T>): Promise<T> {
    if (this.#isClosed) return rejected(clientClosed());
    if (request.signal?.aborted) return rejected(abortedUnsent());
    if (request.timeoutMs <= 0) return rejected(timedOutUnsent());
    return new Promise<T>((resolve, reject) => {
      const call: PoolCall<T> = new PoolCall<T>(this, request, {
        resolve,
        reject,
        forget: () => this.#open.delete(call),
      });
      this.#open.set(call, call);
      call.start();
    });
  }

  /** Ends every open request and rejects later ones. */
  close(): void {
    this.#isClosed = true;
    for (const call of this.#open.values()) call.end(clientClosed());
  }
}

interface Outcome<T> {
  resolve(value: T): void;
  reject(error: unknown): void;
  forget(): void;
}

class PoolCall<T> {
  readonly #pool: NodePool;
  readonly #request: PoolRequest<T>;
  readonly #outcome: Outcome<T>;
  readonly #deadline: number;
  /** The attempts that are still awaiting a response, by node, oldest first. */
  readonly #attempts = new Map<PoolNode, Attempt>();
  /** The nodes that have failed since the last backoff pause. */
  readonly #failed = new Set<PoolNode>();
  /** A single timer, set for the next attempt or for the deadline, whichever comes first. */
  #timer: NodeJS.Timeout | undefined;
  #unsubscribe: (() => void) | undefined;
  /** True while every failure of this pass has been one that waiting does not cure: a failed handshake or a stopped machine. */
  #hasOnlyLastingErrors = true;
  #retryMs = RETRY_MS_MIN;
  #lastError: SynodError | undefined;
  #unknown: SynodError | undefined;
  #notReady: SynodError | undefined;
  #isSettled = false;
  /** True once a persistent request has outlived its deadline. It then makes no further attempt. */
  #isExtended = false;

  constructor(pool: NodePool, request: PoolRequest<T>, outcome: Outcome<T>) {
    this.#pool = pool;
    this.#request = request;
    this.#outcome = outcome;
    this.#deadline = performance.now() + Math.min(request.timeoutMs, TIMEOUT_MS_MAX);
  }

  start(): void {
    const { signal } = this.#request;
    this.#unsubscribe = signal && onAbort(signal, () => this.end(abortedUnsent()));
    this.#next();
  }

  #schedule(step: () => void, delayMs: number): void {
    clearTimeout(this.#timer);
    const remainingMs = Math.max(1, Math.ceil(this.#deadline - performance.now()));
    this.#timer = delayMs < remainingMs ? setTimeout(step, delayMs) : setTimeout(this.#onDeadline, remainingMs);
  }

  /** The last STALL_MS pass in steps, so that a client whose thread was blocked first reads the waiting answers. */
  #awaitStall(onStall: () => void, delayMs: number): void {
    const laterMs = Math.min(delayMs, STALL_MS) - SILENCE_STEP_MS;
    this.#schedule(laterMs > 0 ? () => this.#awaitStall(onStall, laterMs) : onStall, delayMs - laterMs);
  }

  #awaitDeadline(): void {
    this.#schedule(this.#onDeadline, Number.POSITIVE_INFINITY);
  }

  /** Rejects with `reason`, or with an unknown outcome if a write may have taken effect or is still under way. */
  end(reason: SynodError): void {
    const isOpenWrite = this.#request.kind !== 'read' && this.#attempts.size > 0;
    const unknown = this.#unknown ?? (isOpenWrite ? outcomeUnknown(this.#waitingFor(), reason) : undefined);
    this.#settle();
    if (unknown !== undefined && this.#lastError !== undefined && 'isOtherCluster' in this.#lastError)
      this.#outcome.reject(
        new SynodError(unknown.code, `${unknown.message} ${this.#lastError.message}`, { cause: unknown }),
      );
    else this.#outcome.reject(unknown ?? reason);
  }

  #giveUp(): void {
    this.end(this.#lastError ?? timedOutUnsent());
  }

  /** Waits beyond the deadline, and returns true, if the data of an attempt has moved within the timeout. */
  #extend(): boolean {
    const movedAtMs = Math.max(...[...this.#attempts.values()].map((attempt) => attempt.movedAtMs));
    const leftMs = Math.ceil(movedAtMs + this.#request.timeoutMs - performance.now());
    if (leftMs <= 0) return false;
    this.#isExtended = true;
    this.#timer = setTimeout(this.#onDeadline, leftMs);
    return true;
  }

  readonly #onDeadline = (): void => {
    if (this.#request.isPersistent && this.#extend()) return;
    const message = `No answer from ${this.#waitingFor()} within ${this.#request.timeoutMs} ms. Check the cluster's status.`;
    // Lower the rank of the node that has left this request unanswered for longest. Otherwise, calls that time out
    // before a node counts as stalled (`stallMs`) would keep choosing that node.
    const [[oldest, attempt] = []] = this.#attempts;
    if (oldest !== undefined && this.#untilStall(attempt as Attempt) <= 0) this.#pool.demote(oldest);
    // If one node was unreachable but another accepted the request and never answered, report a timeout instead of the
    // unreachable node.
    const isSilence = oldest !== undefined && this.#lastError?.code === 'ERR_SYNOD_UNREACHABLE';
    const timeout = new SynodError('ERR_SYNOD_TIMEOUT', isSilence ? `${message} ${this.#lastError?.message}` : message);
    this.end(isSilence ? timeout : (this.#lastError ?? timeout));
  };

  #waitingFor(): string {
    return [...new Set([...this.#attempts.keys()].map(({ url }) => url.origin))].join(', ');
  }

  readonly #next = (): void => {
    const node = this.#pool.best((one) => this.#attempts.has(one) || this.#failed.has(one));
    const isLastPass = this.#request.isSinglePass || this.#hasOnlyLastingErrors;
    if (this.#isExtended) this.#awaitDeadline();
    else if (node !== undefined) this.#attempt(node);
    else if (this.#notReady !== undefined) this.end(this.#notReady);
    else if (isLastPass && this.#attempts.size === 0) this.#giveUp();
    else if (isLastPass || this.#failed.size === 0) this.#awaitDeadline();
    else this.#pause();
  };

  #pause(): void {
    const jittered = this.#retryMs * (0.5 + Math.random() / 2);
    this.#retryMs = Math.min(2 * this.#retryMs, RETRY_MS_MAX);
    if (this.#attempts.size === 0 && performance.now() + jittered + RETRY_MS_MIN >= this.#deadline) {
      // Give up now, because too little time is left. An attempt that the deadline cuts short would turn a definite
      // rejection into an unknown outcome.
      this.#giveUp();
      return;
    }
    this.#failed.clear();
    // A whole pass of lasting errors ends the call, unless a repeat may still reveal the outcome of a write.
    this.#hasOnlyLastingErrors = this.#unknown === undefined;
    this.#schedule(this.#next, jittered);
  }

  #attempt(node: PoolNode): void {
    const { kind, holdMs = 0 } = this.#request;
    const attempt = new Attempt();
    const start = performance.now();
    this.#attempts.set(node, attempt);
    const onStall = (): void => {
      const leftMs = Math.max(...[...this.#attempts.values()].map((one) => this.#untilStall(one)));
      if (leftMs > 0) this.#awaitStall(onStall, leftMs + SILENCE_STEP_MS);
      else if (kind !== 'write') this.#next();
      else {
        this.#pool.demote(node);
        this.#awaitDeadline();
        this.#request.onStall?.();
      }
    };
    if (this.#pool.nodes.length === 1) this.#awaitDeadline();
    else if (this.#request.isUrgent) this.#awaitStall(this.#next, STALL_MS);
    else this.#awaitStall(onStall, holdMs + this.#pool.stallMs);
    this.#request.send(node, attempt, this.#deadline - start).then(
      (value) => this.#onAnswer(node, value, performance.now() - start),
      (error) => this.#onError(node, error),
    );
  }

  /** The time for which the attempt's last progress still excuses its node. */
  #untilStall({ silentFromMs }: Attempt): number {
    return Math.ceil(silentFromMs + this.#pool.stallMs - performance.now());
  }

  #onAnswer(node: PoolNode, value: T, latencyMs: number): void {
    if (this.#isSettled) return;
    for (const [earlier, attempt] of this.#attempts) {
      if (earlier === node) break;
      if (this.#untilStall(attempt) <= 0) this.#pool.demote(earlier);
    }
    // A latency beyond the timeout could make later calls wait out their whole timeout at a silent node.
    if (this.#request.holdMs === undefined && !this.#isExtended) this.#pool.recordLatency(latencyMs);
    this.#attempts.delete(node);
    this.#settle();
    this.#outcome.resolve(value);
  }

  #onError(node: PoolNode, error: SynodError): void {
    if (this.#isSettled) return;
    this.#attempts.delete(node);
    if ('isNotReady' in error) {
      this.#notReady = error;
      this.#failed.add(node);
      this.#next();
      return;
    }
    if (error.code === 'ERR_SYNOD_REPLY_EVICTED') {
      // ERR_SYNOD_REPLY_EVICTED proves that the write was applied, so report it even if an earlier attempt ended with
      // an unknown outcome.
      this.#settle();
      this.#outcome.reject(error);
      return;
    }
    // A caller routes a write by a new shard count, or opens a new session, only if it sees these codes. They would be
    // hidden by an unknown outcome, so wait for the other answers.
    const needsRenewal = error.code === 'ERR_SYNOD_CROSS_SHARD' || error.code === 'ERR_SYNOD_SESSION_EXPIRED';
    if (needsRenewal && this.#request.kind !== 'read' && this.#attempts.size > 0) {
      this.#hasOnlyLastingErrors = false;
      this.#awaitDeadline();
      return;
    }
    // Every replica applies the shard's commands, and the little time that is left would only yield an unknown outcome.
    if (error.code === 'ERR_SYNOD_TIMEOUT' && error.overloaded) {
      if (this.#attempts.size === 0) this.end(error);
      else this.#awaitDeadline();
      return;
    }
    const isUnknown = error.code === 'ERR_SYNOD_OUTCOME_UNKNOWN';
    if (isUnknown) this.#unknown = error;
    const isNodeFailure = isUnknown || error.retryable === true || 'isHandshake' in error;
    if (isNodeFailure) this.#pool.demote(node);
    // Do not retry errors that another node would repeat, or a non-idempotent write with an unknown outcome.
    // ERR_SYNOD_UPGRADING is not retried either: a rolling upgrade outlasts any call.
    if (!isNodeFailure || error.code === 'ERR_SYNOD_UPGRADING' || (isUnknown && this.#request.kind === 'write')) {
      this.end(error);
      return;
    }
    const isBetter = this.#lastError === undefined || specificity(error) >= specificity(this.#lastError);
    if (isBetter && !isUnknown && !('isDuplicate' in error)) this.#lastError = error;
    this.#hasOnlyLastingErrors &&= 'isHandshake' in error || error.code === 'ERR_SYNOD_MACHINE_FAILED';
    this.#failed.add(node);
    this.#next();
  }

  #settle(): void {
    this.#isSettled = true;
    clearTimeout(this.#timer);
    this.#unsubscribe?.();
    this.#outcome.forget();
    for (const attempt of this.#attempts.values()) attempt.abort();
  }
}

/** An error from a running node tells the caller most, and a wrong address more than a node that does not answer. */
function specificity(error: SynodError): number {
  if (error.code !== 'ERR_SYNOD_UNREACHABLE') return 2;
  return 'isOtherCluster' in error ? 1 : 0;
}

export const clientClosed = (): SynodError =>
  new SynodError('ERR_SYNOD_CLOSED', 'The client is closed. Open a new one.');

function outcomeUnknown(nodes: string, cause: SynodError): SynodError {
  const message = `The command was sent to ${nodes} and may or may not take effect: the call ended with ${cause.code} before the answer.`;
  return new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', message, { cause });
}
