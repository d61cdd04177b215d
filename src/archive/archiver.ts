/**
 * Gives a coordinator its role in the archive: a writer (writer.ts) while it leads shard 0, and otherwise a follower
 * (follower.ts). It starts a writer again after a failure, and logs what is wrong (report.ts).
 */
import type { ArchiveStatus } from '../api/status/status.ts';
import type { SynodError } from '../base/errors.ts';
import type { Coordinator, CoordinatorArchiver } from '../coordinator/coordinator.ts';
import type { ArchiveNote } from '../coordinator/log-ends.ts';
import { reportAgeMsMax } from '../storage/datadir/log-ends-file.ts';
import { Follower } from './follower.ts';
import { ArchiveReport } from './report.ts';
import { Retention } from './retention.ts';
import { ArchiveSource } from './source.ts';
import { type ArchiveStore, storeUntil } from './store.ts';
import { Writer } from './writer.ts';

const LOOK_MS = 1000;
/** The longest pause before a writer starts again: after an outage, and if the settings must change first. */
const RETRY_MS_MAX = { outage: 4000, settings: 60_000 };
/** The last request ends this long after closing has begun. */
const CLOSING_MS = 3000;
/** A base ends earlier, which leaves time to delete its parts. */
const CLOSING_BASE_MS = 2500;
/** A resharding, whose callers wait, lets that request run in the background after this long. */
const RESHARDING_MS = 50;

interface Term {
  writer: Writer;
  controller: AbortController;
  /** Never rejects. */
  ended: Promise<void>;
}

export class Archiver implements CoordinatorArchiver {
  readonly #coordinator: Coordinator;
  readonly #store: ArchiveStore;
  readonly #location: string;
  readonly #source: ArchiveSource;
  readonly #report: ArchiveReport;
  readonly #follower: Follower;
  readonly #retention = new Retention();
  readonly #closing = new AbortController();
  readonly #timer: NodeJS.Timeout;
  #term: Term | undefined;
  /** The failures of writers since one last began a run, and the monotonic time at which the next one may start. */
  #failures = 0;
  #startsAt = 0;

  constructor(coordinator: Coordinator, store: ArchiveStore) {
    const confirmMs = reportAgeMsMax(coordinator.config.shards);
    this.#coordinator = coordinator;
    this.#store = store;
    this.#location = coordinator.config.archive as string;
    this.#source = new ArchiveSource(coordinator);
    this.#report = new ArchiveReport(this.#location, coordinator.reporter, confirmMs);
    this.#follower = new Follower(storeUntil(store, this.#closing.signal), this.#location, confirmMs);
    this.#timer = setInterval(() => this.look(), LOOK_MS).unref();
    this.look();
  }

  get status(): ArchiveStatus {
    return this.#report.status;
  }

  get note(): ArchiveNote {
    return { run: this.#term?.writer.run ?? '', safeMs: this.#report.safeMs };
  }

  look(): void {
    if (this.#closing.signal.aborted) return;
    const { term, leader } = this.#source;
    const leads = term !== undefined;
    this.#report.setRole(leads);
    if (this.#term?.writer.isDeposed === true) this.#endTerm();
    if (!leads) {
      this.#endTerm();
      const note = this.#coordinator.peers?.archiveNotes.get(leader);
      this.#report.set('follower', this.#follower.check(leader, note?.run));
      // A node that takes over during an outage could not find out the lag.
      if (note !== undefined && this.#follower.hasFound(note.run)) this.#report.safeMs = note.safeMs;
    } else if (this.#term === undefined && performance.now() >= this.#startsAt) this.#start();
    this.#report.log();
  }

  async close(isResharding: boolean): Promise<void> {
    clearInterval(this.#timer);
    this.#closing.abort();
    if (this.#term === undefined && this.#source.term !== undefined) this.#start();
    if (this.#term === undefined) return;
    const { writer, controller, ended } = this.#term;
    const waited = Promise.withResolvers<void>();
    const timers = [
      setTimeout(() => controller.abort(), CLOSING_MS).unref(),
      setTimeout(waited.resolve, isResharding ? RESHARDING_MS : CLOSING_MS),
    ];
    writer.close(CLOSING_BASE_MS);
    const isDone = await Promise.race([ended.then(() => true), waited.promise]);
    if (isDone === true) for (const timer of timers) clearTimeout(timer);
    if (!isResharding) this.#reportUnfinished(writer, isDone === true);
  }

  #reportUnfinished({ leavesBase, isComplete }: Writer, isDone: boolean): void {
    const [{ reporter }, archive] = [this.#coordinator, `The archive ${this.#location}`];
    if (isDone || isComplete) this.#report.log();
    if (leavesBase)
      reporter.warn(
        `${archive} needs a new base, which was not stored in the ${CLOSING_BASE_MS / 1000} s that closing allows. Until it is, ` +
          `${isComplete ? 'old data stays and a restore takes longer' : 'the last writes may be lost'}. ` +
          'Check the store, or keep the program open once for as long as a backup takes.',
      );
    else if (!isDone && !isComplete)
      reporter.warn(
        `${archive} may lack the last writes, because closing waits only ${CLOSING_MS / 1000} s for it. The next leader adds them.`,
      );
  }

  #start(): void {
    const controller = new AbortController();
    const writer = new Writer({
      ...{ location: this.#location, source: this.#source, store: this.#store },
      ...{ report: this.#report, retention: this.#retention, signal: controller.signal },
    });
    const ended = writer
      .write()
      .catch((error: SynodError) => (controller.signal.aborted ? undefined : this.#onFailure(error, writer)))
      .then(() => {
        controller.abort();
        if (this.#term?.writer === writer) this.#term = undefined;
      });
    this.#term = { writer, controller, ended };
  }

  #onFailure({ code, message }: SynodError, writer: Writer): void {
    if (writer.isDeposed) return;
    this.#failures = writer.run === '' ? this.#failures + 1 : 0;
    const mostMs = code === 'ERR_SYNOD_CONFIG' ? RETRY_MS_MAX.settings : RETRY_MS_MAX.outage;
    this.#startsAt = performance.now() + Math.min(mostMs, (LOOK_MS * 2 ** this.#failures) / 4);
    // The cluster's own failures, such as an election, usually pass before the lag is worth a report.
    if (code !== 'ERR_SYNOD_CONFIG' && code !== 'ERR_SYNOD_ARCHIVE')
      this.#report.cause = `its writer fails. ${message}`;
    else this.#report.set('takeover', `The archive does not advance. ${message}`);
  }

  #endTerm(): void {
    this.#term?.controller.abort();
    [this.#term, this.#failures, this.#startsAt] = [undefined, 0, 0];
  }
}
