/**
 * Writes the archive (format.ts) for one term as the leader of shard 0. Two writers are harmless, because each has its own
 * runs. No call waits for a writer, so a slow store delays nothing.
 *
 *   joining ──▶ logging ◀──────────▶ uploading ──▶ overtaken ──▶ logging
 *      │           │                    ▲              │
 *      └──────▶ baseless ───────────────┘◀─────────────┘
 */
import type { SynodError } from '../base/errors.ts';
import { release } from '../base/release.ts';
import { inEachShard } from '../coordinator/each-shard.ts';
import type { HistoryIdentity } from '../replica/apply/history-identity.ts';
import { reportAgeMsMax } from '../storage/datadir/log-ends-file.ts';
import { type UploadedBase, uploadBase } from './base-upload.ts';
import { ARCHIVE_FORMAT, type BaseName, encode, headName, logName, type Run, runAfter } from './format.ts';
import { type Collected, LogTail } from './log-tail.ts';
import type { ArchiveReport } from './report.ts';
import type { Retention } from './retention.ts';
import type { ArchiveSource } from './source.ts';
import { type ArchiveStore, storeUntil } from './store.ts';
import { findEnd } from './takeover.ts';

const EVERY_MS = 1000;
/** Without new writes, an object is written only this often. */
const IDLE_MS = 60_000;
const IDENTITY_POLL_MS = 100;
const RETRY_MS = { first: 250, most: 4000 };
const BASE_EVERY_MS_MAX = 86_400_000;
const BASE_RETRY_MS_MAX = 600_000;
const SWEEPS_PER_BASE = 24;
/** A base is also due after this much log, or twice its own size. That bounds the time and the memory of a replay. */
const REPLAY_BYTES = 512 << 20;
/** One request lists this many objects. */
const RUN_OBJECTS = 1000;
/** A larger step back of the clocks begins a run, so that a reader finds both sides of it. */
const STEP_MS = 1000;

const CAUSES = {
  identity:
    'the rules of 0.15 have not begun. Upgrade every node and the installation that the machine imports, and connect all members once.',
  store: 'its store is slow or does not answer. Check the store and the network.',
  base: 'its base is still being uploaded. If that takes too long, check the speed of the store.',
  majority: "this node lags in some shard, or no majority confirms its log. Check the members' links and clocks.",
};

type State =
  /** Waits for the identity of the history, and looks for a run to continue. */
  | 'joining'
  /** Has a base, and appends the new slots. */
  | 'logging'
  /** Has no log that leads to the present, so it must begin a base. */
  | 'baseless'
  /** Uploads a base, and appends the new slots meanwhile. */
  | 'uploading'
  /** Uploads a base, but the WAL has dropped slots that the archive lacks. */
  | 'overtaken'
  | 'ended';

export interface WriterPorts {
  location: string;
  source: ArchiveSource;
  store: ArchiveStore;
  report: ArchiveReport;
  retention: Retention;
  /** Is aborted when the term ends. */
  signal: AbortSignal;
}

interface Upload {
  began: number;
  /** Never rejects. */
  ended: Promise<void>;
  outcome?: UploadedBase | Error;
}

export class Writer {
  /** The run that this writer has begun last, or else the newest one that it has found. */
  #run: Run | undefined;
  /** The name that the next run follows, and the number of log objects in `#run`. */
  #lastName: string | undefined;
  #count = 0;
  #history!: HistoryIdentity;
  #tail!: LogTail;
  #upload!: Upload;
  /** The run of the last base that was begun, until it is adopted. */
  #unnamed: string | undefined;
  /** What the last log object has covered. `activity` is undefined if slots may wait. */
  #written: { activity: number | undefined; at: number; activeMs: number } = {
    activity: undefined,
    at: 0,
    activeMs: 0,
  };
  /** The monotonic times before which no base begins, no sweep begins, and no hold is renewed. */
  #restsUntil = 0;
  #sweepsAt = 0;
  #keepsAt = 0;
  #failedBases = 0;
  #sweeping: Promise<void> | undefined;
  /** Set once this writer has adopted a base, and once it has begun one at rest. */
  #hasTakenBase = false;
  #hasBegunAtRest = false;
  /** Set from the beginning of a base, or from closing without one that is due, until a base is adopted. */
  #owesBase = false;
  /** Is aborted when closing has no more time for a base. */
  readonly #baseTime = new AbortController();
  /** Set if objects that this writer builds on have vanished. */
  #isUprooted = false;
  #isClosing = false;
  readonly #sleepers = new Set<() => void>();
  readonly #ports: WriterPorts;
  readonly #store: ArchiveStore;
  readonly #baseEveryMs: number;
  readonly #term: number | undefined;

  /** The name of this writer's present run, once its head is stored. */
  run = '';
  /** True once closing has stored the last slots, after a base of the present code. */
  isComplete = false;

  constructor(ports: WriterPorts) {
    this.#ports = ports;
    this.#term = ports.source.term;
    this.#store = storeUntil(ports.store, ports.signal);
    this.#baseEveryMs = Math.min(BASE_EVERY_MS_MAX, ports.source.keepMs / 4);
    ports.signal.addEventListener('abort', () => this.#wake());
  }

  get isDeposed(): boolean {
    return this.#ports.source.term !== this.#term;
  }

  /** True if the process closes without a base that is due, and has no successor that takes it. */
  get leavesBase(): boolean {
    return this.#owesBase && this.#ports.source.isAtRest;
  }

  /** Resolves after `close`. Rejects if the term ends, or if the writer must begin again. */
  async write(): Promise<void> {
    for (let state: State = 'joining'; state !== 'ended'; state = await this.#handle(state)) this.#refuseDeposed();
    if (this.leavesBase && this.#unnamed !== undefined) await this.#dropBase(this.#unnamed);
    // A program that always closes at once would otherwise never delete anything.
    if (this.#hasTakenBase && this.#ports.source.isAtRest) await this.#sweep();
  }

  #handle(state: Exclude<State, 'ended'>): Promise<State> {
    switch (state) {
      case 'joining':
        return this.#joining();
      case 'logging':
        return this.#logging();
      case 'baseless':
        return this.#baseless();
      case 'uploading':
        return this.#uploading();
      case 'overtaken':
        return this.#overtaken();
    }
  }

  /** Lets `write` end once the last slots are stored. At rest, a base gets `baseMs`. */
  close(baseMs: number): void {
    this.#isClosing = true;
    if (this.#ports.source.isAtRest) {
      if (this.#hasMissedBase()) this.#baseTime.abort();
      else setTimeout(() => this.#baseTime.abort(), baseMs).unref();
    }
    this.#wake();
  }

  // --- the states ---------------------------------------------------------------------------------------------------

  async #joining(): Promise<State> {
    const { source, report, location } = this.#ports;
    const history = await source.history();
    // Without an identity, a cluster on empty volumes could not be told from the one that has written the archive.
    if (history?.id === undefined) {
      report.cause = CAUSES.identity;
      if (this.#isClosing) return 'ended';
      await this.#sleep(IDENTITY_POLL_MS);
      return 'joining';
    }
    this.#history = history;
    report.cause = CAUSES.store;
    const { lastName, newest, tail } = await findEnd(this.#store, source, source.describe(history).cluster, location);
    [this.#lastName, this.#run, this.#count] = [lastName, newest?.run, newest?.count ?? 0];
    report.set('takeover', undefined);
    if (tail === undefined) return 'baseless';
    this.#tail = tail;
    await this.#begin(this.#run?.base, true);
    return 'logging';
  }

  async #logging(): Promise<State> {
    const [began, isLast] = [performance.now(), this.#isClosing];
    if (this.#isUprooted) return 'baseless';
    if (!isLast) void this.#sweep();
    const outcome = await this.#advance(isLast);
    if (outcome === 'gone') return 'baseless';
    if (isLast) return outcome === 'drained' ? this.#afterLastSlots() : 'logging';
    if (this.#isBaseDue() && this.#ports.source.takesCalls && began >= this.#restsUntil) return this.#beginBase(true);
    if (this.#count >= RUN_OBJECTS) await this.#begin(this.#run?.base, true);
    if (outcome === 'drained') await this.#sleep(began + EVERY_MS - performance.now());
    return 'logging';
  }

  async #baseless(): Promise<State> {
    const { source } = this.#ports;
    this.#owesBase = true;
    if (this.#isClosing && (!source.isAtRest || this.#baseTime.signal.aborted)) return 'ended';
    if (!this.#isClosing && (!source.takesCalls || performance.now() < this.#restsUntil)) {
      await this.#sleep(EVERY_MS);
      return 'baseless';
    }
    this.#isUprooted = false;
    const ends = Array.from({ length: source.shards }, (_, shard) => source.applied(shard));
    this.#tail = new LogTail(source, ends);
    this.#tail.keep();
    return this.#beginBase(false);
  }

  async #uploading(): Promise<State> {
    const [began, isLast, { outcome: base }] = [performance.now(), this.#isClosing, this.#upload];
    const hasBase = this.#run?.base !== undefined;
    if (base instanceof Error) return this.#giveUpBase(base, hasBase ? 'logging' : 'baseless');
    if (hasBase && !isLast) void this.#sweep();
    const outcome = await this.#advance(isLast || base !== undefined);
    if (outcome === 'gone') return 'overtaken';
    if (base !== undefined && this.#tail.reaches(base.slots)) return this.#adopt(base, true);
    if (outcome === 'full') return 'uploading';
    if (isLast && (base !== undefined || (hasBase && !this.#ports.source.isAtRest))) return 'ended';
    if (isLast) await this.#upload.ended;
    else if (base === this.#upload.outcome) await this.#sleep(began + EVERY_MS - performance.now());
    return 'uploading';
  }

  async #overtaken(): Promise<State> {
    await this.#upload.ended;
    const { outcome: base, began } = this.#upload;
    if (base === undefined || base instanceof Error) return this.#giveUpBase(base as Error, 'baseless');
    this.#tail = new LogTail(this.#ports.source, base.slots);
    this.#tail.keep();
    // Under a store that cannot keep up, bases take at most half of the time.
    this.#restsUntil = 2 * performance.now() - began;
    return this.#adopt(base, false);
  }

  // --- bases --------------------------------------------------------------------------------------------------------

  #isBaseDue(): boolean {
    const { atMs, code, bytes } = (this.#run as Run).base as BaseName;
    if (Math.abs(Date.now() - atMs) >= this.#baseEveryMs || code !== this.#ports.source.code) return true;
    return this.#tail.replayBytes > Math.max(REPLAY_BYTES, 2 * bytes);
  }

  /** At rest, no successor takes a base that is due, and the next start may be as short as this one. */
  async #afterLastSlots(): Promise<State> {
    if (!this.#ports.source.isAtRest || this.#hasBegunAtRest || !this.#isBaseDue()) return 'ended';
    this.#owesBase = true;
    return this.#baseTime.signal.aborted || this.#hasMissedBase() ? 'ended' : this.#beginBase(true);
  }

  /** After running out of time, closing waits for no base for one interval, unless the new writes cannot be restored without it. */
  #hasMissedBase(): boolean {
    const { code, missedMs = Number.NEGATIVE_INFINITY } = this.#run?.base ?? {};
    return code === this.#ports.source.code && Math.abs(Date.now() - missedMs) < this.#baseEveryMs;
  }

  /** Nothing expires without a new base, so the parts of each attempt would pile up. */
  async #dropBase(run: string): Promise<void> {
    const [base, folder] = [this.#run?.base, `${run}/base/`];
    if (base !== undefined && this.#baseTime.signal.aborted && !this.#hasMissedBase())
      await this.#begin({ ...base, missedMs: Date.now() }, true);
    const parts = await this.#store.list(folder);
    await inEachShard(parts.length, (i) => this.#store.delete(folder + parts[i]));
  }

  /** Each attempt has a run of its own, because no object may change. */
  async #beginBase(isContinued: boolean): Promise<State> {
    const { source } = this.#ports;
    const signal = AbortSignal.any([this.#ports.signal, this.#baseTime.signal]);
    [this.#hasBegunAtRest, this.#owesBase] = [source.isAtRest, true];
    await this.#begin(isContinued ? this.#run?.base : undefined, isContinued);
    const end = (outcome: UploadedBase | Error): void => {
      upload.outcome = outcome;
      this.#wake();
    };
    const uploaded = uploadBase(source, { put: (name, bytes) => this.#put(name, bytes, signal) }, this.run, signal);
    const upload: Upload = { began: performance.now(), ended: uploaded.then(end, end) };
    [this.#upload, this.#unnamed] = [upload, this.run];
    return 'uploading';
  }

  async #adopt({ name, completeMs }: UploadedBase, isContinued: boolean): Promise<State> {
    const { report } = this.#ports;
    this.#tail.replayBytes = 0;
    this.#tail.confirm(completeMs);
    // From here on, a head may name the parts.
    [this.#unnamed, this.#owesBase] = [undefined, false];
    await this.#begin(name, isContinued);
    [this.#failedBases, this.#sweepsAt, this.#isUprooted] = [0, 0, false];
    this.#hasTakenBase = true;
    report.safeMs = this.#tail.completeMs();
    report.set('base', undefined);
    report.set('gap', undefined);
    return 'logging';
  }

  /** A single failure is usual, as when a shard has no leader for a moment. */
  #giveUpBase({ message }: Error, next: State): State {
    const { report, source } = this.#ports;
    this.#failedBases += 1;
    this.#restsUntil = performance.now() + Math.min(BASE_RETRY_MS_MAX, (EVERY_MS * 2 ** this.#failedBases) / 2);
    if (this.#failedBases > 1 && source.takesCalls) report.set('base', `The archive cannot take a base. ${message}`);
    return this.#isClosing && this.#failedBases > 1 && next === 'baseless' ? 'ended' : next;
  }

  // --- runs and log objects -----------------------------------------------------------------------------------------

  async #begin(base: BaseName | undefined, isContinued: boolean): Promise<void> {
    const { source } = this.#ports;
    const { progress } = this.#tail;
    // Otherwise a deposed leader could begin a run with a higher number than its successor's.
    await source.confirmLead();
    this.#refuseDeposed();
    const run: Run = {
      ...source.describe(this.#history),
      run: runAfter(this.#lastName),
      fromMs: progress.completeMs || source.agreedMs() || Date.now(),
      // Other code may log other digests, so a successor needs a base too, even if it has the code of this one.
      base: base && (base.code === source.code ? base : { ...base, code: '' }),
      previous: this.#run && { run: this.#run.run, count: this.#count, isContinued },
    };
    await this.#put(headName(run.run), await encode({ format: ARCHIVE_FORMAT, ...run, progress }));
    [this.#run, this.#lastName, this.run, this.#count] = [run, run.run, run.run, 0];
    if (!isContinued) this.#written.activity = undefined;
  }

  /** Appends a log object if one is due or `isForced`, and reports how far the archive reaches. */
  async #advance(isForced: boolean): Promise<Collected['outcome']> {
    const { source, report } = this.#ports;
    const [tail, written, isLast] = [this.#tail, this.#written, this.#isClosing];
    const [settledMs, confirmations, activity] = [source.settledMs(), source.confirmedEnds(), source.activity()];
    const [storedMs, idleMs] = [tail.completeMs(), tail.completeMs(confirmations)];
    // One more object confirms the moment of the last write. A leader that is cut off has nothing to confirm.
    const isConfirming = storedMs < written.activeMs && idleMs >= written.activeMs;
    const isIdleDue = performance.now() - written.at >= IDLE_MS && idleMs > storedMs;
    const isDue = isForced || activity !== written.activity || isConfirming || isIdleDue;
    const outcome = isDue ? await this.#append(activity) : 'drained';
    const failed = confirmations.findIndex((_, shard) => source.hasFailed(shard));
    report.set('shard', failed < 0 ? undefined : stopped(failed));
    if (outcome === 'gone') report.set('gap', GAP);
    const hasBase = this.#run?.base !== undefined;
    report.cause = !hasBase || outcome === 'gone' ? CAUSES.base : outcome === 'full' ? CAUSES.store : CAUSES.majority;
    this.isComplete = isLast && outcome === 'drained' && this.#run?.base?.code === source.code;
    if (hasBase) report.safeMs = Math.max(isDue ? tail.completeMs() : idleMs, outcome === 'drained' ? settledMs : 0);
    if (performance.now() >= this.#keepsAt) {
      this.#keepsAt = performance.now() + IDLE_MS;
      tail.keep();
    }
    return outcome;
  }

  async #append(activity: number): Promise<Collected['outcome']> {
    const [tail, name] = [this.#tail, logName(this.run, this.#count)];
    const [beforeMs, at] = [tail.completeMs(), performance.now()];
    const activeMs = activity === this.#written.activity ? this.#written.activeMs : Date.now();
    const { parts, data, outcome } = await tail.collect();
    const { progress } = tail;
    this.#ports.report.cause = CAUSES.store;
    const object = await encode({ name, progress, parts }, data);
    await this.#put(name, object);
    release(object);
    this.#count += 1;
    this.#written = { activity: outcome === 'drained' ? activity : undefined, at, activeMs };
    tail.keep(new Set(parts.map(({ shard }) => shard)));
    if (progress.completeMs < beforeMs - STEP_MS && outcome !== 'gone') await this.#begin(this.#run?.base, true);
    return outcome;
  }

  /** Repeats the request, with the same bytes, for as long as the term lasts and `signal` allows. */
  async #put(name: string, bytes: Uint8Array, signal = this.#ports.signal): Promise<void> {
    const { report, store } = this.#ports;
    for (let pauseMs = RETRY_MS.first; ; pauseMs = Math.min(2 * pauseMs, RETRY_MS.most)) {
      this.#refuseDeposed();
      try {
        await store.put(name, bytes, signal);
        report.set('store', undefined);
        return;
      } catch (error) {
        this.#refuseDeposed();
        signal.throwIfAborted();
        report.set('store', `The archive is falling behind. ${(error as SynodError).message}`);
        if (this.#isClosing) throw error;
        // A full store gets room again only in this way.
        void this.#sweep();
        await this.#sleep(pauseMs);
      }
    }
  }

  /** Deletes old runs, if that is due. Never rejects. */
  #sweep(): Promise<void> {
    this.#sweeping ??= this.#deleteExpired().then(() => {
      this.#sweeping = undefined;
    });
    return this.#sweeping;
  }

  /** The time is a majority's, so that one wrong clock deletes nothing. */
  async #deleteExpired(): Promise<void> {
    if (performance.now() < this.#sweepsAt) return;
    const { source, report, retention, signal } = this.#ports;
    // A restored cluster does not build on the run that it has found.
    const base = this.#run?.cluster.history.id === this.#history.id ? this.#run?.base : undefined;
    const agreedMs = source.agreedMs();
    if (agreedMs === 0) return;
    this.#sweepsAt = performance.now() + Math.max(EVERY_MS, this.#baseEveryMs / SWEEPS_PER_BASE);
    // The first moments of a run may precede its base, and then need the base before that.
    const marginMs = reportAgeMsMax(source.shards);
    try {
      const isWhole = await retention.sweep(this.#store, this.#history, this.#run, agreedMs - marginMs);
      this.#isUprooted = !isWhole && base !== undefined && base.run === this.#run?.base?.run;
      if (this.#isUprooted) report.set('gap', UPROOTED);
      report.set('retention', undefined);
    } catch (error) {
      if (!signal.aborted) report.set('retention', `Old data stays in the archive. ${(error as SynodError).message}`);
      this.#sweepsAt = Math.min(this.#sweepsAt, performance.now() + IDLE_MS);
    }
  }

  #refuseDeposed(): void {
    this.#ports.signal.throwIfAborted();
    if (this.isDeposed) throw new Error('This node no longer leads.');
  }

  /** Ends early when the writer closes, the term ends, or a base is uploaded. */
  #sleep(ms: number): Promise<void> {
    if (this.#isClosing || this.#ports.signal.aborted) return Promise.resolve();
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        this.#sleepers.delete(wake);
        resolve();
      };
      const timer = setTimeout(wake, Math.max(1, ms)).unref();
      this.#sleepers.add(wake);
    });
  }

  #wake(): void {
    for (const wake of this.#sleepers) wake();
  }
}

const GAP =
  'The log has dropped writes that the archive lacks, so it has a gap until a new base is uploaded. If this recurs, use a faster store.';
const UPROOTED =
  'Objects have vanished from the archive, so it cannot be restored until a new base is uploaded. Let nothing else delete them, such as a lifecycle rule.';
const stopped = (shard: number): string =>
  `The archive lacks the new writes of shard ${shard}, which has stopped at this node. Repair or stop this node, so that another one writes the archive.`;
