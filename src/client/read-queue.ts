/**
 * Sends a client's reads of one shard and consistency level. Batches beyond the window wait in call order. A persistent
 * batch waits for as long as the shard answers, because its repeat would lose its turn. Its timeout begins when it is sent.
 */
import { abortedUnsent, type Limits, onLimit, timedOutUnsent } from '../api/deadline.ts';
import { SynodError } from '../base/errors.ts';
import { isPromise } from '../base/promises.ts';
import type { Batch } from './batcher.ts';
import type { Outcome } from './repeatable-batch.ts';
import { isServed, RequestWindow } from './request-window.ts';
import type { Result, Transport } from './transport.ts';

/** The first and the smallest window, in queries. A few large answers per shard can fill a link. */
const QUERIES_FIRST = 4096;
const QUERIES_MIN = 1;

const isPersistent = ({ delivery }: Batch): boolean => delivery === 'persistent';
const isOverload = (result: Outcome): result is SynodError =>
  result instanceof SynodError && result.overloaded === true;

export class ReadQueue {
  readonly #transport: Transport;
  readonly #settle: (batch: Batch, index: number, result: Result) => void;
  readonly #window = new RequestWindow(QUERIES_FIRST, QUERIES_MIN);
  /** The waiting batches, oldest first, each with the function that cancels its timer. */
  readonly #waiting = new Map<Batch, () => void>();
  /** Yields the oldest waiting batch. A new iterator would step over all deleted entries, at a quadratic cost. */
  #oldest: Iterator<[Batch, () => void]> | undefined;
  #inFlight = 0;

  /** `settle` receives the result of each query. */
  constructor(transport: Transport, settle: (batch: Batch, index: number, result: Result) => void) {
    this.#transport = transport;
    this.#settle = settle;
  }

  add(batch: Batch): void {
    this.#window.offer(batch, batch.payloads.length);
    if (this.#waiting.size === 0 && this.#inFlight < this.#window.size) void this.#send(batch);
    else if (batch.signal?.aborted) this.#fail(batch, abortedUnsent());
    else if (isPersistent(batch)) this.#waiting.set(batch, () => {});
    else {
      const late = (): SynodError => this.#window.refusalOf(batch);
      this.#waiting.set(
        batch,
        onLimit(batch, (error) => this.#fail(batch, error), late),
      );
    }
  }

  #fail(batch: Batch, error: SynodError): void {
    this.#waiting.delete(batch);
    this.#window.noteAbort(batch, error, false);
    for (let i = 0; i < batch.payloads.length; i++) this.#settle(batch, i, error);
  }

  async #send(batch: Batch): Promise<void> {
    const { target, mode, payloads } = batch;
    this.#inFlight += payloads.length;
    const [amount, sentAtMs] = [this.#inFlight, performance.now()];
    const limits = isPersistent(batch) ? { deadline: sentAtMs + batch.timeoutMs, signal: batch.signal } : batch;
    const results = await this.#transport.read(target, mode, payloads, limits, isPersistent(batch));
    this.#inFlight -= payloads.length;
    // A node refuses what it cannot run in time. If the rest counted as an answer, the timeout would pass for the latency
    // of the route, the window would stay open, and the same subscriptions would be refused again and again.
    const refusal = isPersistent(batch) ? results.find(isOverload) : undefined;
    // A query that a node is still running has left the window, and says nothing about the capacity.
    const first = refusal ?? results.find((result): result is Result => !isPromise(result));
    if (first !== undefined && isServed(first)) this.#window.onAnswer(amount, sentAtMs, batch);
    else if (first !== undefined) this.#onFailure(batch, limits, first as SynodError, amount, sentAtMs);
    for (const [i, result] of results.entries()) {
      if (isPromise(result)) void result.then((late) => this.#settle(batch, i, late));
      else this.#settle(batch, i, result);
    }
    this.#advance();
  }

  #onFailure(batch: Batch, limits: Limits, error: SynodError, amount: number, sentAtMs: number): void {
    // A late answer still takes its time on the link, so the window must not be filled again.
    const hasMissed = this.#window.onFailure(error, sentAtMs, limits, batch);
    if (hasMissed) this.#window.shrink(amount);
    this.#window.noteAbort(batch, error, true);
    // A late failure may be an outage, in which nothing else would remove the reads of callers that have ended.
    // The other callers repeat their reads.
    if (hasMissed && isPersistent(batch) && !error.overloaded)
      for (const waiting of [...this.#waiting.keys()]) this.#fail(waiting, timedOutUnsent());
  }

  #advance(): void {
    while (this.#waiting.size > 0) {
      if (this.#inFlight >= this.#window.size) return;
      this.#oldest ??= this.#waiting.entries();
      const [batch, cancelGuard] = this.#oldest.next().value;
      cancelGuard();
      this.#waiting.delete(batch);
      const isTooLate = !isPersistent(batch) && this.#window.isTooLate(batch, this.#inFlight);
      if (isTooLate) this.#fail(batch, this.#window.refusalOf(batch));
      else void this.#send(batch);
    }
    this.#oldest = undefined;
  }
}
