/**
 * The state that the concurrent `update` calls of one key and handle share. update.ts has the steps of each call.
 *
 *   read ─▶ write ─▶ write ─▶ write (the tip)
 *           └───── in flight ─────┘
 *
 * Each write is conditional on the version before it, and the next update builds on the tip. The window bounds the writes
 * in flight. A write that fails breaks the chain, because its successors were built on its value. The next call then reads
 * the key again.
 */

import type { Field } from '../api/staging-buffer.ts';
import { InFlightMap } from '../base/in-flight-map.ts';
import { type KeyTurn, LOSSES_BEFORE_CLAIM } from './key-turn.ts';
import { KeyVersion } from './key-version.ts';
import { idOfKey } from './keyspace.ts';
import type { KvCalls } from './kv-calls.ts';
import { QueueProgress } from './queue-progress.ts';
import { TickClock } from './tick-clock.ts';
import type { TurnQueue } from './turn-queue.ts';

/** A longer value is not repeated as a condition. Its successor waits for its revision instead. */
const CONDITION_LENGTH_MAX = 1 << 16;
/** The writes that a new chain may have in flight. A lost race halves its window, and each success widens it again. */
const WINDOW_MAX = 16_384;
/** A lost race first drops the unused part of the window above this size. */
const WINDOW_UNUSED_MAX = 1024;
/** Handles that compete may lose twice for each turn that they get, which must not close their windows. */
const WINDOW_STEP = 3;

/** The chains of one handle, by the id of their key. */
interface HandleChains {
  readonly byId: InFlightMap<string, UpdateChain>;
  readonly ticks: TickClock;
}

const chainsOfHandles = new WeakMap<KvCalls, HandleChains>();

export class UpdateChain {
  readonly #chains: HandleChains;
  readonly #id: string;
  /** The key's turn (key-turn.ts) that one of the calls has claimed last. The writes that follow its write use it too. */
  turn: KeyTurn | undefined;
  #callCount = 0;
  /** Tells waiting calls that the chain still advances. It is undefined until a call has to wait or repeat. */
  #progress: QueueProgress | undefined;
  /** A logical clock, which advances when a call begins and when a read or write is sent. */
  clock = 0;
  /** The version on which the next update builds. Undefined before the first read and after a failed write. */
  tip: KeyVersion | undefined;
  /** The number of times in a row that another writer has broken the chain. */
  losses = 0;
  /** The longest value that a condition may repeat. It is -1 once a command has been too large. */
  conditionLengthMax = CONDITION_LENGTH_MAX;
  /** The calls that wait for the turn, a revision or room in the window. */
  queue: TurnQueue | undefined;
  /** The call that began the chain with a local read, until it is safe for others to follow it. */
  starter: object | undefined;
  #window = WINDOW_MAX;
  #inFlight = 0;
  /** Without an outcome by this tick, the chain stops sending, so that an outage leaves few outcomes unknown. */
  #outcomeDueAt = 0;
  #onOutcome: (() => void) | undefined;

  private constructor(chains: HandleChains, id: string) {
    this.#chains = chains;
    this.#id = id;
  }

  /** Returns the chain of a key, which exists until each call that has joined it has left. */
  static join(calls: KvCalls, name: Field): UpdateChain {
    let chains = chainsOfHandles.get(calls);
    if (chains === undefined) {
      chains = { byId: new InFlightMap(), ticks: new TickClock() };
      chainsOfHandles.set(calls, chains);
    }
    const id = idOfKey(name);
    let chain = chains.byId.get(id);
    if (chain === undefined) {
      chain = new UpdateChain(chains, id);
      chains.byId.set(id, chain);
    }
    chain.#callCount += 1;
    return chain;
  }

  leave(): void {
    this.#callCount -= 1;
    if (this.#callCount > 0) return;
    this.#chains.byId.delete(this.#id);
    // The map's earlier tables keep the chain alive until a full garbage collection, so it must hold nothing else.
    this.tip = undefined;
  }

  get progress(): QueueProgress {
    this.#progress ??= new QueueProgress();
    this.#progress.calls = this.#callCount;
    return this.#progress;
  }

  /** True if the chain has lost so often that it must claim the turn before it reads again. */
  get isContested(): boolean {
    return this.losses >= LOSSES_BEFORE_CLAIM;
  }

  get hasQueue(): boolean {
    return this.queue !== undefined && this.queue.admittedCount > 0;
  }

  /** True if the window has room for a write, and its condition can name the tip. */
  get canAppend(): boolean {
    const { tip } = this;
    if (tip === undefined || this.#inFlight >= this.#window) return false;
    if (this.#inFlight > 0 && this.#chains.ticks.hasReached(this.#outcomeDueAt)) return false;
    return tip.revision !== undefined || (tip.value as Field).length <= this.conditionLengthMax;
  }

  /** Makes a write the tip. `isExpired` says that its `expiresAt` has passed. `confirm`, `loseRace` or `breakAt` follows. */
  append(write: KeyVersion, isExpired: boolean): void {
    write.sentAt = ++this.clock;
    // An expired write leaves no key. That guess has no `sentAt`, so a function that throws for it runs again.
    this.tip = isExpired ? Object.assign(new KeyVersion(undefined, 0), { chainStart: write.chainStart }) : write;
    if (this.#inFlight++ === 0) this.#outcomeDueAt = this.#chains.ticks.nextDue();
  }

  /** Resolves when a write in flight has ended. Only the call at the head of the queue waits for it. */
  nextOutcome(): Promise<void> {
    return new Promise((resolve) => {
      this.#onOutcome = resolve;
    });
  }

  #endWrite(): void {
    if (--this.#inFlight > 0) this.#outcomeDueAt = this.#chains.ticks.nextDue();
    this.#onOutcome?.();
    this.#onOutcome = undefined;
  }

  /** Records that a write was stored. */
  confirm(write: KeyVersion, revision: number): void {
    write.revision = revision;
    this.losses = 0;
    this.#progress?.noteServed();
    this.#window = Math.min(this.#window + WINDOW_STEP, WINDOW_MAX);
    this.#endWrite();
  }

  /** Records that a write has met another writer's value or turn. */
  loseRace(write: KeyVersion, isTurnTaken: boolean): void {
    if (!this.breakAt(write)) return;
    this.losses = Math.max(this.losses + 1, isTurnTaken ? LOSSES_BEFORE_CLAIM : 0);
    this.#window = Math.min(this.#window, Math.max(this.#inFlight, WINDOW_UNUSED_MAX));
    this.#window = Math.max(1, this.#window >> 1);
  }

  /** Starts again from a read that was sent at `sentAt`, unless the tip was sent at `freshAfter` or later. */
  restartFrom(read: KeyVersion, sentAt: number, freshAfter: number): void {
    if (this.tip !== undefined && this.tip.sentAt >= freshAfter) return;
    read.sentAt = sentAt;
    read.chainStart = sentAt;
    this.tip = read;
  }

  /** Starts from a local read, which only the starter may use. */
  startFromLocalRead(read: KeyVersion): void {
    read.isLocal = true;
    read.chainStart = ++this.clock;
    this.tip = read;
  }

  /** Lets the other calls follow the starter. If it has failed before its write, they read the key themselves. */
  clearStarter(): void {
    this.starter = undefined;
    if (this.tip?.isLocal) this.tip = undefined;
  }

  /** Abandons the versions that were built on a failed write. Returns false if an earlier failure has done so. */
  breakAt(failed: KeyVersion): boolean {
    this.#endWrite();
    if (this.tip?.chainStart !== failed.chainStart) return false;
    this.tip = undefined;
    return true;
  }
}
