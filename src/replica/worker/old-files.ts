/**
 * Ends the life of a WAL's old files, so that a deleted value also leaves the disk of an idle replica. Snapshots by time
 * do most of that. What they leave is handled here, once per snapshot interval:
 *
 *   a snapshot that the log no longer continues ──▶ retired
 *   a segment that does not fill up ──────────────▶ ended early, so that it can be truncated
 *   a recycled file that no segment has needed ───▶ used for a segment that ends at once, which cuts off its contents
 *
 * It also runs the WAL's rewind keeper (storage/rewind), and publishes its figures.
 */
import { LOG_SEGMENT_BYTES } from '../../base/limits.ts';
import { LOG_BYTES_MIN } from '../../base/log-space.ts';
import { measureVolume } from '../../platform/free-space.ts';
import { namesIn } from '../../storage/rewind/files.ts';
import type { RewindKeeper } from '../../storage/rewind/keeper.ts';
import { isSpareName } from '../../storage/wal/segment-pool.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupRunner } from './group-runner.ts';

const STEP_MS = 1000;
/** After the segment with the last write, the next one may have been opened ahead, from a recycled file. */
const ENDS_AFTER_WRITE = 3;

export interface OldFilesOptions {
  log: Wal;
  directory: string;
  groups: readonly GroupRunner[];
  /** The setting `snapshotIntervalMs`. */
  everyMs: number;
  clockMs: Float64Array;
  rewind: RewindKeeper | undefined;
  onRewind(earliestMs: number, bytes: number): void;
}

export class OldFiles {
  readonly #options: OldFilesOptions;
  /** The monotonic times of the next step and of the next round. */
  readonly #dueMs = new Float64Array(2);
  /** The segment, the sum of the applied watermarks and the recycled files at the last round. */
  #segment: number;
  #applied = -1;
  #spares = new Set<string>();
  /** The recycled files that have been unused for a whole round. */
  #stale: string[] = [];
  #endsOwed = 0;
  #mustEnd = false;

  constructor(options: OldFilesOptions) {
    this.#options = options;
    this.#segment = this.#currentSegment();
    this.#dueMs[1] = options.clockMs[0] + options.everyMs;
  }

  /** Called on every tick. Returns true if a segment has ended early, so that the WAL may have one to truncate. */
  tick(): boolean {
    return this.#options.clockMs[0] >= this.#dueMs[0] && this.#step();
  }

  #step(): boolean {
    const { clockMs, everyMs, rewind, onRewind } = this.#options;
    this.#dueMs[0] = clockMs[0] + Math.min(STEP_MS, everyMs || STEP_MS);
    rewind?.work();
    if (rewind !== undefined) onRewind(rewind.earliestMs, rewind.bytes);
    if (everyMs > 0 && clockMs[0] >= this.#dueMs[1]) {
      this.#dueMs[1] = clockMs[0] + everyMs;
      this.#beginRound();
    }
    return this.#mustEnd && this.#endSegment();
  }

  #beginRound(): void {
    const { groups, directory } = this.#options;
    for (const { snapshots, isRunning } of groups) if (isRunning) snapshots?.retireUnused();
    const applied = groups.reduce((sum, { driver }) => sum + driver.appliedWatermark, 0);
    const spares = namesIn(directory).filter(isSpareName);
    this.#stale = spares.filter((name) => this.#spares.has(name));
    if (applied !== this.#applied || this.#stale.length > 0) this.#endsOwed = ENDS_AFTER_WRITE;
    this.#mustEnd = this.#stale.length > 0 || (this.#endsOwed > 0 && this.#segment === this.#currentSegment());
    this.#applied = applied;
    this.#spares = new Set(spares);
    this.#segment = this.#currentSegment();
  }

  #endSegment(): boolean {
    const { log, directory } = this.#options;
    // A failure to open the next segment would make the WAL refuse commands for which this one has space.
    if ((measureVolume(directory)?.freeBytes ?? LOG_BYTES_MIN) < LOG_BYTES_MIN || log.endSegment?.() !== true)
      return false;
    const names = new Set(namesIn(directory));
    this.#mustEnd = this.#stale.some((name) => names.has(name));
    if (!this.#mustEnd) this.#endsOwed -= 1;
    this.#segment = this.#currentSegment();
    return true;
  }

  #currentSegment(): number {
    return Math.floor((this.#options.log.appendedPosition - 1) / LOG_SEGMENT_BYTES);
  }
}
