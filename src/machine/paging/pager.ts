/**
 * Keeps the stores of one worker within a budget of memory, by moving records to its scratch file. Which records are in
 * memory is not a part of the state: it changes no reply, revision, digest or image, and members may differ in it.
 *
 * Records leave only in `settle`, which runs between commands, queries and steps, when no record's address is in use. A command
 * therefore never writes to the file.
 */
import { assert } from '../../base/assert.ts';
import type { ScratchFile } from '../../platform/scratch-file.ts';
import type { KvHashTable } from '../kv/hash-table.ts';
import type { Paging, ResidencyWindow } from '../paging-port.ts';
import { Attempts } from './attempts.ts';
import { RunFile, ScratchFailure } from './run-file.ts';
import { StoreSweep } from './store-sweep.ts';

export interface PagingLimits {
  /** The memory from which records leave. */
  memoryBytes: number;
  diskBytes: number;
  /** The length of a run, unless it has a single record. */
  runBytes: number;
  /** How long one attempt at a call may wait for the disk. */
  waitMs: number;
}

export const RUN_BYTES = 1 << 15;
export const WAIT_MS = 20;
/** Records keep this share of the budget, however much of it the trees and tables take. */
const CACHED_SHARE_MIN = 1 / 7;
/** If the stores exceed the budget by this share, whatever adds records must wait for the eviction. */
const BEHIND_SHARE = 1 / 20;
/** Measuring visits every store, so a worker with many does it only once in several steps. */
const STORES_PER_STEP = 4;
const UNMEASURED_MAX = 16;
/** A store's records leave from this size on, whatever the budget is, because an arena has at most 8 GiB. */
const STORE_BYTES_MAX = 2 ** 32;
const STEP_MS = 4;
/** An eviction that is probably in vain gets this multiple of the time for which the calls have read, up to a limit. */
const VAIN_FACTOR = 2;
const VAIN_MS_MAX = 100;
/** This ends `settle` under a simulated clock, which may not advance. */
const STEPS_MAX = 256;
/** A pass that was in vain, as on a full disk, is repeated after this long. One that tidies waits for several of those. */
const RETRY_MS = 10_000;
const RETRIES_PER_TIDYING = 6;
/** On average, a block is rounded up by this factor, and takes this many more bytes for its alignment and its slot. */
const BLOCK_FACTOR = 9 / 8;
const BLOCK_EXTRA_BYTES = 24;

export class Pager implements Paging<KvHashTable> {
  hasCold = false;
  readonly file: RunFile;
  readonly call: Attempts;
  /** Counts the steps that have moved records. They change the size of stores that apply nothing. */
  steps = 0;
  /** True if `settle` has work, as of its last call or the last tick. */
  isBusy = false;
  readonly #scratch: ScratchFile;
  #limits = undefined as unknown as PagingLimits;
  #sweeps: StoreSweep[] = [];
  /** What the stores take beyond the budget, as `#choose` has found. */
  #excessBytes = 0;
  #unmeasured = 0;
  /** The file's `readMs` when `keepUp` last let a step pass, and the end of the present wait for a vain eviction, or -1. */
  readonly #waitMs = Float64Array.of(0, -1);
  #retriedAtMs = 0;
  #retries = 0;
  #releases = 0;

  constructor(scratch: ScratchFile, limits: PagingLimits) {
    this.#scratch = scratch;
    this.file = new RunFile(scratch);
    this.call = new Attempts(this.file, scratch);
    this.setLimits(limits);
  }

  setLimits(limits: PagingLimits): void {
    this.#limits = limits;
    this.file.bytesMax = limits.diskBytes;
    this.call.waitMs = limits.waitMs;
  }

  adopt(store: KvHashTable, window?: ResidencyWindow): void {
    const sweep = new StoreSweep(store, this.file, this.call, window);
    store.keys.cold = sweep.cold;
    this.#sweeps = [...this.#sweeps.filter(({ cold }) => !cold.isClosed), sweep];
  }

  /** About the memory that the cold records would take. */
  get unloadedBytes(): number {
    let bytes = 0;
    for (let i = 0; this.hasCold && i < this.#sweeps.length; i++) {
      const { cold } = this.#sweeps[i];
      if (!cold.isClosed) bytes += BLOCK_FACTOR * cold.bytes + BLOCK_EXTRA_BYTES * cold.count;
    }
    return bytes;
  }

  nowMs(): number {
    return this.#scratch.nowMs();
  }

  close(): void {
    this.#scratch.close();
  }

  /** Throws if a read has failed. It must precede whatever shows the result of a call, which may have caught the failure. */
  check(): void {
    if (this.file.failure !== undefined) throw this.file.failure;
  }

  /** Evicts records for a few milliseconds, if the stores exceed the budget. A failed read is left to `check`. */
  settle(): void {
    assert(!this.call.isRunning, 'records must not leave the memory during a call');
    this.#look();
    if (!this.isBusy || this.file.failure !== undefined) return;
    try {
      this.#work();
    } catch (error) {
      if (!(error instanceof ScratchFailure)) throw error;
    }
  }

  /**
   * Must precede each step that may add records. It evicts only if `settle` has fallen behind, and returns false if it
   * still is. The step must then wait for a later call.
   */
  keepUp(): boolean {
    if (++this.#unmeasured < Math.min(this.#sweeps.length / STORES_PER_STEP, UNMEASURED_MAX)) return true;
    if (this.#isBehind() && !this.#catchUp()) return false;
    this.#unmeasured = 0;
    this.#waitMs[0] = this.file.readMs;
    this.#waitMs[1] = -1;
    return true;
  }

  /** A pass that frees nothing may read every run. Steps then wait only long enough to evict what they have loaded. */
  #catchUp(): boolean {
    const ms = this.#waitMs;
    if (ms[1] < 0) ms[1] = this.nowMs() + Math.min(VAIN_FACTOR * (this.file.readMs - ms[0]), VAIN_MS_MAX);
    else if ((this.file.isFull || this.#choose()?.wasInVain === true) && this.nowMs() >= ms[1]) return true;
    this.settle();
    return !this.#isBehind();
  }

  /** True if the stores were far above the budget when they were last measured. */
  get isCrowded(): boolean {
    return this.#excessBytes > BEHIND_SHARE * this.#limits.memoryBytes;
  }

  #isBehind(): boolean {
    return this.file.failure === undefined && this.#choose() !== undefined && this.isCrowded;
  }

  /** Tidying gets every other step, because its free memory would otherwise add up for as long as records arrive. */
  #work(): void {
    const endMs = this.nowMs() + STEP_MS;
    this.hasCold = true;
    for (let n = 0; n < STEPS_MAX && this.isBusy; n++) {
      const [largest, untidy] = [this.#choose(), this.#findUntidy()];
      this.isBusy = largest !== undefined || untidy !== undefined;
      if (untidy !== undefined && (largest === undefined || this.steps % 2 === 0)) untidy.tidy();
      else largest?.evict(this.#limits.runBytes);
      this.steps += 1;
      if (this.nowMs() >= endMs) return;
    }
  }

  /** Returns the store that must give up records, if any. */
  #choose(): StoreSweep | undefined {
    const { memoryBytes } = this.#limits;
    let blockBytes = 0;
    let bytes = 0;
    let largest: StoreSweep | undefined;
    let mostBytes = 0;
    for (let i = 0; i < this.#sweeps.length; i++) {
      const sweep = this.#sweeps[i];
      if (sweep.cold.isClosed) continue;
      blockBytes += sweep.store.blockBytes;
      bytes += sweep.store.bytes;
      if (sweep.evictableBytes <= mostBytes) continue;
      largest = sweep;
      mostBytes = sweep.evictableBytes;
    }
    const overBudget = Math.min(bytes - memoryBytes, blockBytes - CACHED_SHARE_MIN * memoryBytes);
    this.#excessBytes = Math.max(overBudget, (largest?.store.blockBytes ?? 0) - STORE_BYTES_MAX);
    return this.#excessBytes > 0 ? largest : undefined;
  }

  #findUntidy(): StoreSweep | undefined {
    for (let i = 0; this.hasCold && i < this.#sweeps.length; i++)
      if (!this.#sweeps[i].cold.isClosed && this.#sweeps[i].needsTidying) return this.#sweeps[i];
    return undefined;
  }

  /** Call it regularly. It lets the passes that were in vain be repeated, once that may have changed. */
  tick(): void {
    if (this.hasCold) {
      this.call.expire();
      if (this.nowMs() - this.#retriedAtMs >= RETRY_MS) this.retry();
      else if (this.call.releases !== this.#releases && !this.file.isFull) this.#retryEviction();
    }
    this.#look();
  }

  #look(): void {
    this.isBusy = this.#choose() !== undefined || this.#findUntidy() !== undefined;
  }

  /** Forgets what has kept records in memory. */
  retry(): void {
    this.#retriedAtMs = this.nowMs();
    this.#retryEviction();
    this.file.retry();
    if (++this.#retries % RETRIES_PER_TIDYING === 0) for (const sweep of this.#sweeps) sweep.retryTidying();
  }

  #retryEviction(): void {
    this.#releases = this.call.releases;
    for (const sweep of this.#sweeps) sweep.retryEviction();
  }
}
