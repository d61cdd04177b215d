/**
 * Detects code that answers logged commands differently than the code that acknowledged them.
 *
 *   running   every 50 ms: a floor record with the applied watermark and the reply digest (a checkpoint)
 *   start     the log is replayed up to the last checkpoint before the worker serves anything, and each is compared
 *
 * Earlier releases skip floor records, so the log stays readable for them.
 */
import { SynodError } from '../../base/errors.ts';
import { M_COMMIT, M_EPOCH, M_KIND, M_SLOT, M_VALUE_CRC } from '../../paxos/message.ts';
import { KIND_FLOOR } from '../../storage/wal/format.ts';
import { HEADER_FIELDS, HEADER_GROUP, type Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';

/**
 * The minimum time between two checkpoints, which are WAL records with the digest of all state machine replies so far.
 * A shorter time means more writes, and a longer time leaves more commands whose replay cannot be checked after a
 * crash.
 */
const INTERVAL_MS = 50;
const SLOTS_PER_STEP = 32;

export class CheckpointWriter {
  readonly #driver: GroupDriver;
  readonly #log: Wal;
  readonly #header = new Float64Array(HEADER_FIELDS);
  readonly #dueMs = new Float64Array(1);

  constructor(driver: GroupDriver, log: Wal) {
    this.#driver = driver;
    this.#log = log;
    this.#header[M_KIND] = KIND_FLOOR;
    this.#header[HEADER_GROUP] = driver.groupId;
    this.#header[M_SLOT] = driver.appliedWatermark;
  }

  /**
   * Appends a WAL record with the digest of all state machine replies so far, if such a checkpoint is due. It writes
   * nothing while the WAL is full, because the remaining space is reserved for votes.
   */
  write(clockMs: Float64Array): void {
    const { appliedWatermark, applier, replica } = this.#driver;
    const header = this.#header;
    if (appliedWatermark === header[M_SLOT] || clockMs[0] < this.#dueMs[0] || applier.isRestoring) return;
    if (this.#log.isFull || this.#log.device.error() !== 0 || this.#log.stage(0) < 0) return;
    header[M_EPOCH] = replica.state.configuration.epoch;
    header[M_SLOT] = appliedWatermark;
    header[M_COMMIT] = appliedWatermark;
    header[M_VALUE_CRC] = applier.digest;
    this.#log.append(header);
    this.#dueMs[0] = clockMs[0] + INTERVAL_MS;
  }
}

/**
 * Replays the log at startup, and compares the digest of the state machine's replies with each checkpoint stored in the
 * WAL. Throws ERR_SYNOD_REPLAY_DIFFERS at the first mismatch.
 */
export function verifyReplay(driver: GroupDriver, onStep: () => void): void {
  let verified = driver.appliedWatermark;
  for (const { watermark, digest } of driver.checkpoints) {
    if (watermark <= verified) continue;
    while (driver.appliedWatermark < watermark) {
      if (driver.applyChosen(Math.min(SLOTS_PER_STEP, watermark - driver.appliedWatermark)) === 0) return;
      onStep();
    }
    if (driver.applier.digest !== (digest | 0)) {
      const remedy =
        'Start the previous code once, with its machineOptions and time zone, and close it cleanly, or set acceptChangedReplies to keep the new outcome.';
      throw replayDiffers(driver.groupId, verified, watermark, remedy);
    }
    verified = watermark;
  }
}

export function replayDiffers(shard: number, from: number, end: number, remedy: string): SynodError {
  return new SynodError(
    'ERR_SYNOD_REPLAY_DIFFERS',
    `This code answers commands in slots ${from} to ${end - 1} of shard ${shard} differently than the code that acknowledged them. ${remedy}`,
  );
}
