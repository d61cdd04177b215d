/**
 * Runs one shard's commands, steps and queries under a pager. A call that waits too long for the disk ends the time slice,
 * and is repeated in a later iteration (machine/paging/attempts).
 * @hot
 */
import { crc32 } from 'node:zlib';
import type { HostedBatch, HostedCommand, HostedMachine, HostedReply } from '../../machine/hosted-machine.ts';
import { KvMachine } from '../../machine/kv/machine.ts';
import { Caller } from '../../machine/paging/attempts.ts';
import type { Pager } from '../../machine/paging/pager.ts';
import type { TimeSlice } from './time-slice.ts';

/** The reads of a lane are answered in order, so after this many attempts a query goes back to its caller, if it can. */
const QUERY_ATTEMPTS_MAX = 4;
/** The most queries that keep their hold while they are with their callers. */
const POSTPONED_MAX = 256;

/** The queries of one lane. */
export class QueryCaller extends Caller {
  attempts = 0;
}

export class PagedCalls {
  readonly pager: Pager;
  readonly #machine: HostedMachine;
  readonly #slice: TimeSlice | undefined;
  readonly #commands = new Caller();
  readonly #images = new Caller();
  /** The holds of the postponed queries, by their checksums. A wrong match only costs time. */
  readonly #postponed = new Map<number, number>();
  #batch: HostedBatch | undefined = undefined;
  /** The file's reads when the running query began. */
  #reads = 0;
  /** True if a query has read from the disk, and the eviction may not have kept up with that. */
  #hasLoaded = false;

  /** The machine must keep all its state in a kv machine. */
  constructor(pager: Pager, machine: HostedMachine, slice: TimeSlice | undefined) {
    this.pager = pager;
    this.#machine = machine;
    this.#slice = slice;
    if (machine.store instanceof KvMachine) machine.store.usePager(pager);
  }

  /** The time for which the worker has waited for reads. */
  get readMs(): number {
    return this.pager.file.readMs;
  }

  /** True if it has since waited as long as one call may. */
  hasWaitedSince(readMs: number): boolean {
    return this.readMs - readMs > this.pager.call.waitMs;
  }

  /** Must precede each slot, and each part of a paused one. If it returns false, that must wait for the next iteration. */
  getReady(isBetweenSlots: boolean): boolean {
    const slice = this.#slice as TimeSlice;
    const { steps } = this.pager;
    slice.begin();
    const isReady = this.#hasRoom(this.#commands) && (!isBetweenSlots || this.#preload(this.#preloadElapse));
    if (!isReady) slice.end();
    if (!isReady || steps !== this.pager.steps) slice.charge();
    return isReady;
  }

  /** If the records that are held leave no room, the repeated calls take turns, so that only one has to fit. */
  #hasRoom(caller: Caller): boolean {
    const { pager } = this;
    return pager.keepUp() && !(pager.call.hasRival(caller) && pager.isCrowded);
  }

  readonly #preloadElapse = (): void => this.#machine.preloadElapse?.();
  readonly #preloadBatch = (): void => this.#machine.preload?.(this.#batch as HostedBatch);

  /** Must precede `applyBatch`. Like the methods below, it returns false if it has been interrupted. */
  preloadBatch(batch: HostedBatch): boolean {
    this.#batch = batch;
    return this.#preload(this.#preloadBatch);
  }

  #preload(read: () => void): boolean {
    if (!this.pager.hasCold) return true;
    this.pager.call.begin(this.#commands);
    try {
      return this.pager.call.tries(read);
    } finally {
      this.#end();
    }
  }

  apply(command: HostedCommand, reply: HostedReply): boolean {
    this.pager.call.begin(this.#commands);
    try {
      this.#machine.apply(command, reply);
      return !this.pager.call.isInterrupted;
    } finally {
      this.#end();
    }
  }

  /** Takes the next of some steps. One that is interrupted ends the slice. */
  step<Result>(steps: Generator<void, Result>): IteratorResult<void, Result> {
    this.pager.call.begin(this.#commands);
    try {
      return steps.next();
    } finally {
      this.#end();
    }
  }

  /** Takes the next chunk of an image. Returns undefined if that needs a further call. */
  nextChunk(image: Iterator<Uint8Array>): IteratorResult<Uint8Array> | undefined {
    const { call } = this.pager;
    call.begin(this.#images);
    try {
      const next = image.next();
      return call.isInterrupted ? undefined : next;
    } finally {
      call.end();
      // An image goes on where it has paused, so nothing must stay loaded for it.
      call.release(this.#images);
    }
  }

  #end(): boolean {
    const isInterrupted = this.pager.call.end();
    if (isInterrupted) this.#slice?.end();
    this.pager.check();
    return isInterrupted;
  }

  /** Forgets the paused slot. */
  onRestore(): void {
    this.pager.call.release(this.#commands);
  }

  /** Returns false if the query must wait for the next iteration. Otherwise it may be interrupted until `endQuery`. */
  beginQuery(caller: QueryCaller, query: HostedCommand): boolean {
    if (caller.hold === 0) caller.attempts = 0;
    if (caller.hold === 0 && this.#postponed.size > 0) {
      const checksum = checksumOf(query);
      caller.hold = this.#postponed.get(checksum) ?? 0;
      this.#postponed.delete(checksum);
    }
    if ((this.#hasLoaded || caller.hold !== 0) && !this.#hasRoom(caller)) {
      this.#slice?.end();
      return false;
    }
    this.#reads = this.pager.file.reads;
    this.pager.call.begin(caller);
    this.pager.call.allow();
    return true;
  }

  /** Returns true if the query has been interrupted, and its reply means nothing. */
  endQuery(): boolean {
    this.#hasLoaded = this.pager.file.reads !== this.#reads;
    return this.#end();
  }

  /** Must follow an interrupted query. Returns true if it has instead got the reply that its caller must ask again. */
  postpone(caller: QueryCaller, query: HostedCommand, reply: HostedReply): boolean {
    if (++caller.attempts < QUERY_ATTEMPTS_MAX || this.#machine.postpone?.(query, reply) !== true) return false;
    if (this.#postponed.size === POSTPONED_MAX) this.#postponed.clear();
    this.#postponed.set(checksumOf(query), caller.hold);
    caller.hold = 0;
    return true;
  }
}

// reason: only around a postponed query
const checksumOf = ({ bytes, offset, length }: HostedCommand): number => crc32(bytes.subarray(offset, offset + length));
