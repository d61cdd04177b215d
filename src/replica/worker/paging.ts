/** Gives a worker's pager its share of the limits and its time, and reports what it does (machine/paging). */
import { join } from 'node:path';
import { RULES_15 } from '../../base/rules.ts';
import type { HostedMachine } from '../../machine/hosted-machine.ts';
import { KvMachine } from '../../machine/kv/machine.ts';
import { Pager, type PagingLimits, RUN_BYTES, WAIT_MS } from '../../machine/paging/pager.ts';
import { COLD_FOLDER, DiskScratchFile, type ScratchFile } from '../../platform/scratch-file.ts';
import { storeNumber } from '../../rings/counters.ts';
import {
  STATUS_COLD_FULL_WORD,
  STATUS_COLD_READ_US_WORD,
  STATUS_COLD_READS_WORD,
  STATUS_COLD_SHARE_WORD,
  STATUS_UNLOADED_SHARE_WORD,
} from '../../rings/layout.ts';
import { GAUGE_UNIT_BYTES, MemoryGauge } from '../../rings/memory-gauge.ts';
import type { WorkerData } from './protocol.ts';

/** Records leave from this share of the state's limit on. With what a pager may fall behind, that is below every warning. */
const EVICTED_SHARE = 0.65;

/** What a simulator puts in the place of the file and of the limits. */
export interface SimulatedPaging {
  scratch: ScratchFile;
  limits: PagingLimits;
}

/** True if a pager can hold the machine's state. */
export function isPageable({ user, store }: HostedMachine): boolean {
  return (
    store instanceof KvMachine && (user === undefined || (user.messages !== undefined && user.latestLevel >= RULES_15))
  );
}

export class WorkerPaging {
  readonly pager: Pager;
  readonly #gauge: MemoryGauge;
  /** The status block of the worker's first group, which has the figures of the pager. */
  readonly #words: Int32Array;
  /** The worker's share of the replicas in this process. */
  readonly #share: number;
  readonly #coldBytesMax: number;
  readonly #simulated: SimulatedPaging | undefined;
  readonly #remeasure: () => void;
  /** The pager's steps and reads when the stores were last measured. */
  #measured = 0;

  /** `remeasure` reports the memory of all the worker's stores and indexes. */
  constructor(data: WorkerData, remeasure: () => void, simulated?: SimulatedPaging) {
    const groups = data.logs.flatMap((log) => log.groups);
    this.#gauge = new MemoryGauge(data.clientDoorbell);
    this.#words = new Int32Array(groups[0].status);
    this.#share = groups.length / (data.shards * (data.cold?.replicas ?? 1));
    this.#coldBytesMax = data.cold?.bytesMax ?? 0;
    this.#simulated = simulated;
    this.#remeasure = remeasure;
    const scratch =
      simulated?.scratch ?? new DiskScratchFile(join(data.snapshots.directory, COLD_FOLDER), `${groups[0].groupId}`);
    this.pager = new Pager(scratch, this.measureLimits());
    this.#report();
  }

  /** The limits follow the members, the buffers and the files of the other workers. */
  measureLimits(): PagingLimits {
    if (this.#simulated !== undefined) return this.#simulated.limits;
    const { limitBytes, bufferBytes, coldBytes } = this.#gauge;
    const othersBytes = coldBytes - GAUGE_UNIT_BYTES * this.#words[STATUS_COLD_SHARE_WORD];
    return {
      memoryBytes: this.#share * Math.max(0, EVICTED_SHARE * limitBytes - bufferBytes),
      diskBytes: this.#coldBytesMax - othersBytes,
      runBytes: RUN_BYTES,
      waitMs: WAIT_MS,
    };
  }

  /** Call it once per tick. */
  tick(): void {
    this.pager.setLimits(this.measureLimits());
    this.pager.tick();
    this.report();
  }

  /** Call it once per iteration. Returns the amount of work done, and throws if the worker must end. */
  work(): number {
    const { pager } = this;
    const work = Number(pager.isBusy);
    if (pager.isBusy) pager.settle();
    pager.check();
    return work;
  }

  /** Reports the figures. Records that arrive or leave also change the size of stores that apply nothing. */
  report(): void {
    this.#report();
    const changes = this.pager.steps + this.pager.file.reads;
    if (changes !== this.#measured) this.#remeasure();
    this.#measured = changes;
  }

  #report(): void {
    const { usedBytes, reads, readMs, isFull } = this.pager.file;
    this.#gauge.setCold(this.#words, STATUS_COLD_SHARE_WORD, Math.ceil(usedBytes / GAUGE_UNIT_BYTES));
    const unloaded = Math.ceil(this.pager.unloadedBytes / GAUGE_UNIT_BYTES);
    this.#gauge.setUnloaded(this.#words, STATUS_UNLOADED_SHARE_WORD, unloaded);
    this.#words[STATUS_COLD_FULL_WORD] = Number(isFull);
    storeNumber(this.#words, STATUS_COLD_READS_WORD, reads);
    storeNumber(this.#words, STATUS_COLD_READ_US_WORD, Math.floor(1000 * readMs));
  }
}
