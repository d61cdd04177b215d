/** The state that the concurrent updates of one key and handle share, and the read with which it begins (update.ts). */

import { newPromise, type Receiver, type Resolve, takeResolve } from '../api/calls.ts';
import type { Codec } from '../api/codecs/codecs.ts';
import type { ReadOptions } from '../api/options.ts';
import type { Field } from '../api/staging-buffer.ts';
import { fromWords, wordAt } from '../base/bits.ts';
import { InFlightMap } from '../base/in-flight-map.ts';
import { commandWriter } from '../wire/kv/command-writer.ts';
import { KV_GET, KV_OK, KV_REPLY_BYTES, KV_REPLY_REVISION_BYTE } from '../wire/kv/single-key.ts';
import { type KeyTurn, LOSSES_BEFORE_CLAIM } from './key-turn.ts';
import { idOfKey } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { QueueProgress } from './queue-progress.ts';
import { TickClock } from './tick-clock.ts';
import type { TurnQueue } from './turn-queue.ts';
import { fieldAt } from './value-fields.ts';

/** A longer value is not repeated as a condition. Its successor waits for its revision instead. */
const CONDITION_LENGTH_MAX = 1 << 16;
/** The writes that a new chain may have in flight. A lost race halves its window, and each success widens it again. */
const WINDOW_MAX = 16_384;
/** A lost race first drops the unused part of the window above this size. */
const WINDOW_UNUSED_MAX = 1024;
/** Handles that compete may lose twice for each turn that they get, which must not close their windows. */
const WINDOW_STEP = 3;

/** A value of the key, which was either read or sent in a write. */
export class Version {
  /** Undefined if the key does not exist. */
  readonly value: Field | undefined;
  /** Undefined unless the value is known to have been stored. It is 0 if the key does not exist. */
  revision: number | undefined;
  /** The chain's clock when the read or write was sent. It is 0 for a local read, which may be of any age. */
  sentAt = 0;
  /** The `sentAt` of the read from which this version descends. */
  origin = 0;
  /** Resolves once the outcome of the write has been recorded. */
  written: Promise<unknown> | undefined;
  /** True if the value was read from the local replica, which may lag. */
  isLocal = false;

  constructor(value: Field | undefined, revision: number | undefined) {
    this.value = value;
    this.revision = revision;
  }
}

interface Chains {
  readonly byId: InFlightMap<string, Chain>;
  readonly ticks: TickClock;
}

const chainsOfHandles = new WeakMap<KvCalls, Chains>();

/** What the pending updates of one key and handle share. */
export class Chain {
  readonly #all: Chains;
  readonly #id: string;
  /** The latest turn that one of the calls has claimed. The writes that follow its write use it too. */
  turn: KeyTurn | undefined;
  #members = 0;
  /** Undefined until a call has to wait or repeat. */
  #progress: QueueProgress | undefined;
  /** Orders the starts of calls, reads and writes. */
  clock = 0;
  /** The version on which the next update builds. Undefined before the first read and after a failed write. */
  tip: Version | undefined;
  /** The number of times in a row that another writer has broken the chain. */
  losses = 0;
  conditionLengthMax = CONDITION_LENGTH_MAX;
  /** The calls that wait for the turn, a revision or room in the window. */
  queue: TurnQueue | undefined;
  /** The call that began the chain with a local read, until it is safe for others to follow it. */
  starter: object | undefined;
  #window = WINDOW_MAX;
  #inFlight = 0;
  /** Without an outcome by this tick, the chain stops sending, so that an outage leaves few outcomes unknown. */
  #dueAt = 0;
  #onOutcome: (() => void) | undefined;

  private constructor(all: Chains, id: string) {
    this.#all = all;
    this.#id = id;
  }

  /** Returns the chain of a key, which exists until each call that has joined it has left. */
  static join(calls: KvCalls, name: Field): Chain {
    let all = chainsOfHandles.get(calls);
    if (all === undefined) {
      all = { byId: new InFlightMap(), ticks: new TickClock() };
      chainsOfHandles.set(calls, all);
    }
    const id = idOfKey(name);
    let chain = all.byId.get(id);
    if (chain === undefined) {
      chain = new Chain(all, id);
      all.byId.set(id, chain);
    }
    chain.#members += 1;
    return chain;
  }

  leave(): void {
    this.#members -= 1;
    if (this.#members > 0) return;
    this.#all.byId.delete(this.#id);
    // The map's earlier tables keep the chain alive until a full garbage collection, so it must hold nothing else.
    this.tip = undefined;
  }

  get progress(): QueueProgress {
    this.#progress ??= new QueueProgress();
    this.#progress.calls = this.#members;
    return this.#progress;
  }

  get isContested(): boolean {
    return this.losses >= LOSSES_BEFORE_CLAIM;
  }

  get hasQueue(): boolean {
    return this.queue !== undefined && this.queue.admittedCount > 0;
  }

  /** True if the window has room for a write, and its condition can name the tip. */
  get isReady(): boolean {
    const { tip } = this;
    if (tip === undefined || this.#inFlight >= this.#window) return false;
    if (this.#inFlight > 0 && this.#all.ticks.hasReached(this.#dueAt)) return false;
    return tip.revision !== undefined || (tip.value as Field).length <= this.conditionLengthMax;
  }

  /** Makes a write the tip. Either `confirm`, `lose` or `breakAt` must follow. */
  extend(write: Version, isExpired: boolean): void {
    write.sentAt = ++this.clock;
    // An expired write leaves no key. That guess has no `sentAt`, so a function that throws for it runs again.
    this.tip = isExpired ? Object.assign(new Version(undefined, 0), { origin: write.origin }) : write;
    if (this.#inFlight++ === 0) this.#dueAt = this.#all.ticks.nextDue();
  }

  /** Resolves when a write in flight has ended. Only the call at the head of the queue waits for it. */
  nextOutcome(): Promise<void> {
    return new Promise((resolve) => {
      this.#onOutcome = resolve;
    });
  }

  #endWrite(): void {
    if (--this.#inFlight > 0) this.#dueAt = this.#all.ticks.nextDue();
    this.#onOutcome?.();
    this.#onOutcome = undefined;
  }

  confirm(write: Version, revision: number): void {
    write.revision = revision;
    this.losses = 0;
    this.#progress?.noteServed();
    this.#window = Math.min(this.#window + WINDOW_STEP, WINDOW_MAX);
    this.#endWrite();
  }

  /** Records that a write has met another writer's value or turn. */
  lose(write: Version, isTurnTaken: boolean): void {
    if (!this.breakAt(write)) return;
    this.losses = Math.max(this.losses + 1, isTurnTaken ? LOSSES_BEFORE_CLAIM : 0);
    this.#window = Math.min(this.#window, Math.max(this.#inFlight, WINDOW_UNUSED_MAX));
    this.#window = Math.max(1, this.#window >> 1);
  }

  /** Starts again from a read that was sent at `sentAt`, unless the tip was sent at `freshAfter` or later. */
  offer(read: Version, sentAt: number, freshAfter: number): void {
    if (this.tip !== undefined && this.tip.sentAt >= freshAfter) return;
    read.sentAt = sentAt;
    read.origin = sentAt;
    this.tip = read;
  }

  /** Starts from a local read, which only the starter may use. */
  offerLocal(read: Version): void {
    read.isLocal = true;
    read.origin = ++this.clock;
    this.tip = read;
  }

  /** Lets the other calls follow the starter. If it has failed before its write, they read the key themselves. */
  endStart(): void {
    this.starter = undefined;
    if (this.tip?.isLocal) this.tip = undefined;
  }

  /** Abandons the versions that were built on a failed write. Returns false if an earlier failure has done so. */
  breakAt(failed: Version): boolean {
    this.#endWrite();
    if (this.tip?.origin !== failed.origin) return false;
    this.tip = undefined;
    return true;
  }
}

export function revisionOfReply(bytes: Uint8Array, offset: number): number {
  const at = offset + KV_REPLY_REVISION_BYTE;
  return fromWords(wordAt(bytes, at), wordAt(bytes, at + 4));
}

/** A read of a key. It needs a promise only if it is not answered at once, on the calling thread. */
export class VersionRead {
  static readonly #receiver: Receiver<VersionRead> = {
    reply(read, bytes, offset, length) {
      const isFound = bytes[offset] === KV_OK;
      const value = isFound ? fieldAt(read.#codec, bytes, offset + KV_REPLY_BYTES, offset + length) : undefined;
      read.#settle(new Version(value, isFound ? revisionOfReply(bytes, offset) : 0));
    },
    fail: (read, error) => read.#settle(Promise.reject(error)),
  };

  readonly #codec: Codec<unknown>;
  #outcome: Version | Promise<Version> | undefined;
  #resolve: Resolve<Version> | undefined;

  constructor(codec: Codec<unknown>) {
    this.#codec = codec;
  }

  send(calls: KvCalls, route: string, name: Field, options?: ReadOptions): Version | Promise<Version> {
    calls.sendQuery(route, commandWriter.singleKey(KV_GET, name, ''), VersionRead.#receiver, this, options);
    if (this.#outcome !== undefined) return this.#outcome;
    const version = newPromise<Version>();
    this.#resolve = takeResolve<Version>();
    return version;
  }

  #settle(outcome: Version | Promise<Version>): void {
    if (this.#resolve === undefined) this.#outcome = outcome;
    else this.#resolve(outcome);
  }
}
