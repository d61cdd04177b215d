/**
 * The leader's part of a version switch: once every member runs the new version, it proposes the switch record ahead
 * of any further command.
 */
import { align, highWord } from '../../base/bits.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  TYPE_SWITCH,
} from '../../platform/memory/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { MachineSetup } from './protocol.ts';

export class VersionSwitcher {
  readonly #driver: GroupDriver;
  readonly #log: Wal;
  readonly #setup: MachineSetup;
  /** Every member has announced the version that this process runs. */
  isAgreed: boolean;
  /** The leadership in which the switch was proposed. */
  #proposedIn = -1;

  constructor(driver: GroupDriver, log: Wal, setup: MachineSetup) {
    this.#driver = driver;
    this.#log = log;
    this.#setup = setup;
    this.isAgreed = setup.isAgreed === true;
  }

  get isDue(): boolean {
    const { active, code } = this.#driver.applier.version;
    return this.isAgreed && active < code.version;
  }

  /** Proposes the switch if it is due. Returns false while the leader must hold commands back. */
  admitsCommands(): boolean {
    const { applier, replica, appliedWatermark } = this.#driver;
    const { active, code } = applier.version;
    if (active >= code.version || this.#proposedIn === replica.state.leadershipSerial) return true;
    // A cluster that was created with a version must never run a command under version 0.
    if (!this.isAgreed) return !(this.#setup.beganVersioned === true && active === 0 && applier.commands === 0);
    // An earlier leader's switch may still be among the slots that are not applied.
    return appliedWatermark >= replica.recoveryEnd && this.#propose();
  }

  #propose(): boolean {
    const driver = this.#driver;
    const { logTimeMs, version } = driver.applier;
    const isInstall = this.#setup.beganAsKv === true && this.#setup.beganVersioned === true;
    const text = new TextEncoder().encode(JSON.stringify({ ...version.code, isInstall }));
    const size = RECORD_HEADER_BYTES + text.length;
    const length = BATCH_HEADER_BYTES + align(size, RECORD_ALIGNMENT);
    const at = driver.canPropose(length) ? this.#log.stage(length) : -1;
    if (at < 0) return false;
    const { stagedBytes, stagedWords } = this.#log;
    stagedBytes.fill(0, at, at + length);
    stagedWords.set([BATCH_MAGIC, 0, logTimeMs, highWord(logTimeMs), size, TYPE_SWITCH << RECORD_TYPE_SHIFT], at >> 2);
    stagedBytes.set(text, at + BATCH_HEADER_BYTES + RECORD_HEADER_BYTES);
    driver.propose(at, length);
    this.#proposedIn = driver.replica.state.leadershipSerial;
    return true;
  }
}
