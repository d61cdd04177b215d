/**
 * Detects code that gives logged commands other results than the code that acknowledged them.
 *
 *   running   every 50 ms: a floor record with the applied watermark and the reply digest (a checkpoint), and with the
 *             hash of a plain state whenever one was taken
 *   start     the log is replayed up to the last checkpoint before the worker serves anything, and each is compared
 *
 * The record's BALLOT field holds the unsigned state hash plus 1, or 0.
 */
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { OVERFLOW_CAUSE, SEE_SAFE_CODE } from '../../machine/environment/mistakes.ts';
import { M_BALLOT, M_COMMIT, M_EPOCH, M_KIND, M_SLOT, M_VALUE_CRC } from '../../paxos/message.ts';
import { KIND_FLOOR } from '../../storage/wal/format.ts';
import { HEADER_FIELDS, HEADER_GROUP, type Wal } from '../../storage/wal/wal.ts';
import type { Applier } from '../apply/applier.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { Checkpoint } from '../group/recovery.ts';

/**
 * The minimum time between two checkpoints, which are WAL records with the digest of all state machine replies so far.
 * A shorter time means more writes, and a longer time leaves more commands whose replay cannot be checked after a
 * crash.
 */
const INTERVAL_MS = 50;

export class CheckpointWriter {
  readonly #driver: GroupDriver;
  readonly #log: Wal;
  readonly #header = new Float64Array(HEADER_FIELDS);
  readonly #dueMs = new Float64Array(1);
  /** The highest watermark that has a checkpoint. */
  #watermark: Slot;

  constructor(driver: GroupDriver, log: Wal) {
    this.#driver = driver;
    this.#log = log;
    this.#header[M_KIND] = KIND_FLOOR;
    this.#header[HEADER_GROUP] = driver.groupId;
    this.#watermark = driver.appliedWatermark;
  }

  /** True while an applied slot has no checkpoint. */
  get isPending(): boolean {
    return this.#driver.appliedWatermark > this.#watermark;
  }

  /** Appends the checkpoints that are due. */
  write(clockMs: Float64Array): void {
    const { appliedWatermark, applier } = this.#driver;
    const { scanner } = applier;
    // The digest of the last complete slot can be logged during a pause or a migration, but a restore replaces it.
    if (applier.phase === 'restoring') return;
    // A hash does not wait, because it may stop this replica. Only its checkpoint shows that a rollback has repaired it.
    if (clockMs[0] < this.#dueMs[0] && scanner?.unlogged === undefined) return;
    if (applier.isComparable) scanner?.hashIfCheap(appliedWatermark, clockMs);
    if (scanner?.unlogged !== undefined) {
      this.#append(scanner.unlogged.watermark, (scanner.unlogged.hash >>> 0) + 1, clockMs);
      scanner.unlogged = undefined;
    }
    if (appliedWatermark > this.#watermark) this.#append(appliedWatermark, 0, clockMs);
  }

  /** Writes nothing while the WAL is full, because the remaining space is reserved for votes. */
  #append(watermark: Slot, stateField: number, clockMs: Float64Array): void {
    const { applier, replica } = this.#driver;
    const header = this.#header;
    if (!applier.knowsDigestAt(watermark)) return;
    if (this.#log.isFull || this.#log.device.error() !== 0 || this.#log.stage(0) < 0) return;
    header[M_EPOCH] = replica.state.configuration.epoch;
    header[M_BALLOT] = stateField;
    header[M_SLOT] = watermark;
    header[M_COMMIT] = watermark;
    header[M_VALUE_CRC] = applier.digestAt(watermark);
    this.#log.append(header);
    this.#watermark = Math.max(this.#watermark, watermark);
    this.#dueMs[0] = clockMs[0] + INTERVAL_MS;
  }
}

/** Compares a replay with the checkpoints between the watermarks `from` and `end`. */
export class ReplayCheck {
  readonly #shard: number;
  readonly #remedy: string;
  readonly #from: Slot;
  /** The checkpoints that are still ahead, the nearest one last. */
  readonly #ahead: Checkpoint[];
  /** Only the last state is compared, because hashing all of them would take long and could add nothing. */
  readonly #lastHashed: Checkpoint | undefined;
  #verified: Slot;

  constructor(shard: number, checkpoints: readonly Checkpoint[], from: Slot, end: Slot, remedy: string) {
    this.#shard = shard;
    this.#remedy = remedy;
    this.#from = from;
    this.#verified = from;
    this.#ahead = checkpoints
      .filter(({ watermark }) => watermark > from && watermark <= end)
      .sort((one, other) => other.watermark - one.watermark);
    this.#lastHashed = this.#ahead.find(({ stateHash }) => stateHash !== undefined);
  }

  /** The watermark of the next checkpoint, or undefined after the last one. */
  get next(): Slot | undefined {
    return this.#ahead.at(-1)?.watermark;
  }

  /** Compares `applier`, which has reached `next`, in steps. Throws ERR_SYNOD_REPLAY_DIFFERS. */
  *compare(applier: Applier): Generator<void> {
    const watermark = this.next as Slot;
    while (this.next === watermark) {
      const checkpoint = this.#ahead.pop() as Checkpoint;
      if (applier.digest !== (checkpoint.digest | 0))
        throw this.#differs(`answers commands in slots ${this.#verified} to ${watermark - 1}`, 'differently than');
      if (checkpoint !== this.#lastHashed || applier.plainState === undefined) continue;
      if ((yield* applier.plainState.fingerprint()).hash !== checkpoint.stateHash)
        throw this.#differs(`turns the commands in slots ${this.#from} to ${watermark - 1}`, 'into another state than');
    }
    this.#verified = watermark;
  }

  #differs(what: string, how: string): SynodError {
    return new SynodError(
      'ERR_SYNOD_REPLAY_DIFFERS',
      `This code ${what} of shard ${this.#shard} ${how} the code that acknowledged them. ${this.#remedy}`,
    );
  }
}

const REMEDY = `Start the previous code once, with its machineOptions, time zone, locale and releases of Synod and Node.js, and close it cleanly, or set acceptChangedReplies to keep the new outcome. If nothing has changed, the machine is not deterministic, or a tracer that draws from Math.random() ran at only one of the starts. ${OVERFLOW_CAUSE} ${SEE_SAFE_CODE}`;

/** Replays the log at startup, up to its last checkpoint. Throws ERR_SYNOD_REPLAY_DIFFERS at the first mismatch. */
export function* verifyReplay(driver: GroupDriver, onStep: () => void): Generator<void> {
  const { groupId, checkpoints, appliedWatermark, replica } = driver;
  const check = new ReplayCheck(groupId, checkpoints, appliedWatermark, replica.commitWatermark, REMEDY);
  for (let watermark = check.next; watermark !== undefined; watermark = check.next) {
    while (driver.appliedWatermark < watermark) {
      driver.applier.slice?.reset();
      if (driver.applyChosen(1) === 0) return;
      onStep();
      yield;
    }
    for (const _step of check.compare(driver.applier)) onStep();
  }
}
