/**
 * Sends a client's reads of one shard and consistency level. Batches beyond the window wait in call order.
 *
 * A batch is normally sent whole, so that a burst takes one round trip even if an outage has closed the window. But the
 * answers to a request arrive together, so a batch that is too large for the link would fail whole at every repeat.
 * Once that has happened, batches are split until the link has carried as many answers in time.
 */
import { abortedUnsent, onLimit } from '../../api/deadline.ts';
import type { SynodError } from '../../base/errors.ts';
import type { Batch } from './batcher.ts';
import { isServed, RequestWindow } from './request-window.ts';
import type { Result, Transport } from './transport.ts';

/** The first and the smallest window, in queries. A few large answers per shard can fill a link. */
const QUERIES_FIRST = 4096;
const QUERIES_MIN = 1;

interface Waiting {
  /** The index of the batch's first query that has not been sent. */
  next: number;
  cancelGuard(): void;
}

export class ReadQueue {
  readonly #transport: Transport;
  readonly #settle: (batch: Batch, index: number, result: Result) => void;
  readonly #window = new RequestWindow(QUERIES_FIRST, QUERIES_MIN);
  /** The waiting batches, oldest first. */
  readonly #waiting = new Map<Batch, Waiting>();
  /** Yields the oldest waiting batch. A new iterator would step over all deleted entries, at a quadratic cost. */
  #oldest: Iterator<Batch> | undefined;
  /** The batch that `#oldest` has yielded last. A part of it may still be waiting. */
  #head: Batch | undefined;
  #inFlight = 0;
  /**
   * Set while batches are split. `missed` queries were too many for the link, and `allowed` may be in flight. The window
   * alone would not do, because one small answer opens it for hundreds of large ones.
   */
  #congestion: { missed: number; allowed: number } | undefined;

  /** `settle` receives the result of each query. */
  constructor(transport: Transport, settle: (batch: Batch, index: number, result: Result) => void) {
    this.#transport = transport;
    this.#settle = settle;
  }

  add(batch: Batch): void {
    const count = batch.payloads.length;
    this.#window.offer(batch, count);
    const next = this.#waiting.size === 0 ? Math.min(count, this.#room()) : 0;
    if (next > 0) void this.#send(batch, 0, next);
    if (next === count) return;
    if (batch.signal?.aborted) this.#fail(batch, next, abortedUnsent());
    else {
      const late = (): SynodError => this.#window.refusalOf(batch);
      const entry: Waiting = {
        next,
        cancelGuard: onLimit(batch, (error) => this.#fail(batch, entry.next, error), late),
      };
      this.#waiting.set(batch, entry);
    }
  }

  /** The number of queries that the next request may hold. */
  #room(): number {
    if (this.#congestion === undefined) return this.#inFlight < this.#window.size ? Number.POSITIVE_INFINITY : 0;
    return Math.max(0, Math.min(this.#window.size, this.#congestion.allowed) - this.#inFlight);
  }

  #remove(batch: Batch): void {
    this.#waiting.get(batch)?.cancelGuard();
    this.#waiting.delete(batch);
    if (this.#head === batch) this.#head = undefined;
  }

  /** Fails the batch's unsent queries, which begin at `from`. */
  #fail(batch: Batch, from: number, error: SynodError): void {
    this.#remove(batch);
    this.#window.noteAbort(batch, error, false);
    for (let i = from; i < batch.payloads.length; i++) this.#settle(batch, i, error);
  }

  async #send(batch: Batch, from: number, count: number): Promise<void> {
    const { target, mode, payloads } = batch;
    const queries = count === payloads.length ? payloads : payloads.slice(from, from + count);
    this.#inFlight += count;
    const [amount, sentAtMs] = [this.#inFlight, performance.now()];
    const results = await this.#transport.read(target, mode, queries, batch);
    this.#inFlight -= count;
    if (isServed(results[0])) this.#onAnswer(batch, amount, sentAtMs);
    else this.#onFailure(batch, results[0] as SynodError, amount, sentAtMs);
    for (let i = 0; i < count; i++) this.#settle(batch, from + i, results[i]);
    this.#advance();
  }

  #onAnswer(batch: Batch, amount: number, sentAtMs: number): void {
    this.#window.onAnswer(amount, sentAtMs, batch);
    const congestion = this.#congestion;
    if (congestion === undefined) return;
    congestion.allowed = Math.min(this.#window.size, Math.max(congestion.allowed, 2 * amount));
    if (congestion.allowed >= congestion.missed) this.#congestion = undefined;
  }

  #onFailure(batch: Batch, error: SynodError, amount: number, sentAtMs: number): void {
    if (this.#window.onFailure(error, sentAtMs, batch, batch)) {
      // A late answer still takes its time on the link, so the window must not be filled again.
      this.#window.shrink(amount);
      if (this.#transport.wasReceivingAfter((sentAtMs + performance.now()) / 2))
        this.#congestion = { missed: Math.max(amount, this.#congestion?.missed ?? 0), allowed: this.#window.size };
    }
    this.#window.noteAbort(batch, error, true);
  }

  #advance(): void {
    while (this.#waiting.size > 0) {
      const room = this.#room();
      if (room === 0) return;
      this.#oldest ??= this.#waiting.keys();
      const batch = (this.#head ??= this.#oldest.next().value as Batch);
      const entry = this.#waiting.get(batch) as Waiting;
      const from = entry.next;
      if (this.#window.isTooLate(batch, this.#inFlight)) this.#fail(batch, from, this.#window.refusalOf(batch));
      else {
        entry.next = Math.min(batch.payloads.length, from + room);
        if (entry.next === batch.payloads.length) this.#remove(batch);
        void this.#send(batch, from, entry.next - from);
      }
    }
    this.#oldest = undefined;
  }
}
