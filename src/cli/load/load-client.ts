/**
 * One client of the load generator. It has one session and one lane, the shared-memory ring buffer through which
 * commands are submitted. It encodes commands directly into that buffer, records them in an `IssuedLedger`, and times
 * each from its submission until its reply is read.
 *
 *   fill   claim ─▶ encode ─▶ ledger.issue ─▶ … ─▶ record the time, publish
 *   poll   ledger.acknowledge ─▶ learn the revision ─▶ record the latency
 * @hot
 */
import { assert } from '../../base/assert.ts';
import type { Histogram } from '../../base/histogram.ts';
import type { IssuedLedger } from './issued-ledger.ts';

/** Receives the reply to request `number`. `status` is one of REPLY_* in rings/layout. */
export type OnCompleted = (number: number, status: number, bytes: Uint8Array, offset: number, length: number) => void;

/**
 * The part of the engine's `Lane`, its low-level API for submitting commands to one shard, that the load generator
 * uses.
 */
export interface LoadLane {
  readonly memory: Uint8Array;
  readonly words: Int32Array;
  readonly shard: number;
  claim(payloadBytes: number): number;
  publish(): void;
  poll(onCompleted: OnCompleted, limit: number): number;
  wait(timeoutMs: number): Promise<unknown>;
}

/** Generates the commands of a load. */
export interface LoadMix {
  readonly payloadBytes: number;
  /** An order-sensitive digest of everything encoded so far. */
  readonly digest: number;
  /** The number of replies with an unexpected status or length. */
  readonly failed: number;
  /** Writes command `number` at byte `offset`. */
  encode(bytes: Uint8Array, words: Int32Array, offset: number, number: number): void;
  /** Receives the reply to command `number`. */
  learn(number: number, bytes: Uint8Array, offset: number, length: number): void;
}

const STATUS_OK = 0;
const US_PER_MS = 1000;

export class LoadClient {
  /** The id under which the audit state machine records this client's commands. */
  readonly id: number;
  readonly lane: LoadLane;
  readonly shard: number;
  readonly ledger: IssuedLedger;
  /** Counts the completions whose status was not OK. `refusedStatus` is the last such status. */
  refused = 0;
  refusedStatus = STATUS_OK;
  /** The number of replies that did not arrive in request order. */
  outOfOrder = 0;
  readonly #mix: LoadMix;
  readonly #latency: Histogram;
  readonly #inFlightMax: number;
  /**
   * The time in milliseconds at which each command in flight was submitted, indexed by request number modulo the
   * array's length.
   */
  readonly #publishedMs: Float64Array;
  readonly #mask: number;
  readonly #onCompleted: OnCompleted;

  constructor(id: number, lane: LoadLane, mix: LoadMix, ledger: IssuedLedger, latency: Histogram, inFlightMax: number) {
    this.id = id;
    this.lane = lane;
    this.shard = lane.shard;
    this.ledger = ledger;
    this.#mix = mix;
    this.#latency = latency;
    this.#inFlightMax = inFlightMax;
    this.#publishedMs = new Float64Array(2 ** Math.ceil(Math.log2(inFlightMax + 1)));
    this.#mask = this.#publishedMs.length - 1;
    this.#onCompleted = (number, status, bytes, offset, length) => {
      this.#complete(number, status, bytes, offset, length);
    };
  }

  get failed(): number {
    return this.#mix.failed;
  }

  /**
   * Submits up to `limit` commands, stopping early at the in-flight limit or when the ring buffer is full. Returns the
   * number submitted.
   */
  fill(limit: number): number {
    const lane = this.lane;
    const ledger = this.ledger;
    const mix = this.#mix;
    const room = this.#inFlightMax - ledger.unknown;
    const wanted = limit < room ? limit : room;
    const { memory, words } = lane;
    let issued = 0;
    while (issued < wanted) {
      const offset = lane.claim(mix.payloadBytes);
      if (offset < 0) break;
      mix.encode(memory, words, offset, ledger.issued + 1);
      ledger.issue(mix.digest);
      issued += 1;
    }
    if (issued > 0) this.#publish(issued);
    return issued;
  }

  #publish(issued: number): void {
    const now = performance.now();
    const last = this.ledger.issued;
    for (let number = last - issued + 1; number <= last; number++) this.#publishedMs[number & this.#mask] = now;
    this.lane.publish();
  }

  /** Polls up to `limit` completions and returns their number. */
  poll(limit: number): number {
    const first = this.ledger.acknowledged + 1;
    const count = this.lane.poll(this.#onCompleted, limit);
    if (count > 0) this.#time(first & this.#mask, count);
    return count;
  }

  /**
   * Records the latencies of the `count` commands that just completed. Commands that were submitted at the same time
   * share one histogram update.
   */
  #time(first: number, count: number): void {
    const now = performance.now();
    const times = this.#publishedMs;
    const mask = this.#mask;
    for (let from = 0, to = 1; to <= count; to++) {
      const publishedMs = times[(first + from) & mask];
      if (to < count && times[(first + to) & mask] === publishedMs) continue;
      this.#latency.record((now - publishedMs) * US_PER_MS, to - from);
      from = to;
    }
  }

  #complete(number: number, status: number, bytes: Uint8Array, offset: number, length: number): void {
    const ledger = this.ledger;
    assert(ledger.unknown > 0, 'a completion must belong to a command in flight');
    if (number !== ledger.acknowledged + 1) this.outOfOrder += 1;
    if (status !== STATUS_OK) {
      this.refused += 1;
      this.refusedStatus = status;
    }
    ledger.acknowledge();
    this.#mix.learn(number, bytes, offset, length);
  }
}
