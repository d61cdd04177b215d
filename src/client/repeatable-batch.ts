/**
 * Sends a batch of queries or renewals, and repeats the unanswered ones at other nodes. Two kinds of query are special:
 *
 *   a node reports that it is running the query ─▶ the query stays there, and the others go on without it
 *   a node answers that an index is not ready ───▶ the other nodes are asked once, and this one keeps its rank
 */
import { abortedUnsent, type Limits, onLimit } from '../api/deadline.ts';
import { SynodError } from '../base/errors.ts';
import {
  type Cancellation,
  Canceller,
  clientClosed,
  type NodePool,
  NotReady,
  type PoolNode,
  type PoolRequest,
} from './node-pool.ts';

export type Result = Uint8Array | SynodError;
/** A promise stands for a query that a node is still running. It never rejects. */
export type Outcome = Result | Promise<Result>;

type Send = (payloads: Uint8Array[], signal: Cancellation) => Promise<Result[]>;

export interface RepeatableOptions extends Pick<PoolRequest<unknown>, 'isUrgent' | 'isPersistent'> {
  limits: Limits;
  /** Resolves with the function that sends one request to the node. */
  connect(node: PoolNode): Promise<Send>;
  lacksIndex?(query: Uint8Array, reply: Uint8Array): boolean;
}

/** One request to one node. Once the node is running one of its queries, it outlives the pool's attempt. */
class Request extends Canceller {
  readonly node: PoolNode;
  /** The position of each of its queries in the batch. */
  readonly indexes: number[];
  readonly answers: Promise<Result[]>;
  heardAtMs = 0;
  readonly #attempt: Cancellation;
  readonly #running: Map<number, Request>;
  readonly #abort = (): void => this.abort();

  constructor(
    node: PoolNode,
    indexes: number[],
    attempt: Cancellation,
    running: Map<number, Request>,
    send: (signal: Cancellation) => Promise<Result[]>,
  ) {
    super();
    this.node = node;
    this.indexes = indexes;
    this.#attempt = attempt;
    this.#running = running;
    this.aborted = attempt.aborted;
    attempt.addEventListener('abort', this.#abort);
    this.answers = send(this);
  }

  onProgress(quietMs?: number): void {
    this.heardAtMs = performance.now();
    this.#attempt.onProgress?.(quietMs);
  }

  /** This is no progress for the other queries, which wait behind that one. */
  onRunning(position: number): void {
    const index = this.indexes[position];
    this.heardAtMs = performance.now();
    if (index === undefined || this.#running.has(index)) return;
    this.#running.set(index, this);
    this.#attempt.removeEventListener('abort', this.#abort);
  }
}

export class RepeatableBatch {
  readonly #pool: NodePool;
  readonly #payloads: readonly Uint8Array[];
  readonly #options: RepeatableOptions;
  readonly #timeoutMs: number;
  readonly #results: (Outcome | undefined)[];
  /** The requests in which a node has begun to run a query, by the query's position. */
  readonly #running = new Map<number, Request>();
  /** The replies that say that an index is not ready. They count only if no node has a better one. */
  readonly #unready: Uint8Array[] = [];
  #portion: number;

  constructor(pool: NodePool, payloads: readonly Uint8Array[], options: RepeatableOptions) {
    this.#pool = pool;
    this.#payloads = payloads;
    this.#options = options;
    this.#timeoutMs = Math.ceil(options.limits.deadline - performance.now());
    this.#results = new Array(payloads.length);
    this.#portion = payloads.length;
  }

  async run(): Promise<Outcome[]> {
    const { limits, isUrgent, isPersistent } = this.#options;
    const send = (node: PoolNode, attempt: Cancellation): Promise<undefined> => this.#ask(node, attempt);
    const failure = await this.#pool
      .run({ kind: 'read', send, isUrgent, isPersistent, timeoutMs: this.#timeoutMs, signal: limits.signal })
      .catch((error: SynodError) => error);
    if (this.#running.size > 0) this.#awaitRunning();
    const mayBeUnready = failure?.retryable === true && failure.code !== 'ERR_SYNOD_ABORTED';
    const unready = mayBeUnready ? this.#unready : [];
    return Array.from(this.#results, (result, index) => result ?? unready[index] ?? (failure as SynodError));
  }

  /**
   * Sends the open queries to one node, and throws if any must go to another. A node that has no room for all answers
   * computes the others only to drop them, so it is then asked for as many at a time as it has delivered.
   */
  async #ask(node: PoolNode, attempt: Cancellation): Promise<undefined> {
    const send = await this.#options.connect(node);
    const unready = new Set<number>();
    for (let open = this.#open(unready); open.length > 0; open = this.#open(unready)) {
      const payloads = open.map((index) => this.#payloads[index]);
      const request = new Request(node, open, attempt, this.#running, (signal) => send(payloads, signal));
      let failure: SynodError | undefined;
      let delivered = 0;
      for (const [i, answer] of (await request.answers).entries()) {
        const index = open[i];
        if (answer instanceof Uint8Array && this.#options.lacksIndex?.(payloads[i], answer) === true) {
          this.#unready[index] = answer;
          unready.add(index);
          if (this.#running.get(index) === request) this.#running.delete(index);
        } else if (isFinal(answer)) {
          this.#results[index] = answer;
          delivered += 1;
        } else if (!this.#running.has(index)) failure = answer as SynodError;
      }
      if (failure === undefined) this.#portion = 2 * open.length;
      else if (failure.code === 'ERR_SYNOD_FULL' && open.length > 1) this.#portion = Math.max(1, delivered);
      else throw failure;
    }
    if (unready.size > 0) throw new NotReady(node.url);
    return undefined;
  }

  #open(excluded: ReadonlySet<number>): number[] {
    const open: number[] = [];
    for (let i = 0; i < this.#payloads.length && open.length < this.#portion; i++)
      if (this.#results[i] === undefined && !this.#running.has(i) && !excluded.has(i)) open.push(i);
    return open;
  }

  #awaitRunning(): void {
    for (const request of new Set(this.#running.values())) {
      let answers: Promise<Result[]> | undefined;
      for (const [i, index] of request.indexes.entries()) {
        if (this.#results[index] !== undefined || this.#running.get(index) !== request) continue;
        answers ??= this.#withinLimits(request);
        this.#results[index] = answers.then((all) => (this.#pool.isClosed ? clientClosed() : all[i]));
      }
      if (answers === undefined) request.abort();
    }
  }

  /** A persistent read waits for as long as the node reports, because its repeat would block a second node. */
  #withinLimits(request: Request): Promise<Result[]> {
    const { limits, isPersistent } = this.#options;
    const deadline = (): number => (isPersistent ? request.heardAtMs + this.#timeoutMs : limits.deadline);
    const late = (): SynodError => stillRunning(request.node.url, this.#timeoutMs);
    return new Promise((resolve) => {
      let cancel: (() => void) | undefined;
      const finish = (answers: Result[]): void => {
        cancel?.();
        resolve(answers);
        request.abort();
      };
      const fail = (error: SynodError): void => finish(request.indexes.map(() => error));
      const wait = (until: number): void => {
        const giveUp = (error: SynodError): void =>
          deadline() > until && !limits.signal?.aborted ? wait(deadline()) : fail(error);
        cancel = onLimit({ deadline: until, signal: limits.signal }, giveUp, late);
      };
      request.answers.then(finish, fail);
      if (limits.signal?.aborted) fail(abortedUnsent());
      else wait(deadline());
    });
  }
}

const isFinal = (answer: Result): boolean =>
  answer instanceof Uint8Array || !(answer.retryable || answer.code === 'ERR_SYNOD_OUTCOME_UNKNOWN');

function stillRunning({ origin }: URL, timeoutMs: number): SynodError {
  const message = `${origin} was running the query, and did not answer within ${timeoutMs} ms.`;
  return new SynodError(
    'ERR_SYNOD_TIMEOUT',
    `${message} Make the query cheaper, because it blocks that node's worker.`,
  );
}
