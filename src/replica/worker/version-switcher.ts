/**
 * The leader's part of a switch of the machine's version or of the level of rules. No shard switches before every member
 * has announced its support (coordinator/rollout/machine-rollout). The leader proposes the switch record itself, ahead
 * of any further command from any lane or node.
 */
import { align, highWord } from '../../base/bits.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  TYPE_SWITCH,
} from '../../rings/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import { rulesRecord } from '../apply/rules-record.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { Agreement, MachineSetup } from './protocol.ts';

export class VersionSwitcher {
  readonly #driver: GroupDriver;
  readonly #log: Wal;
  readonly #beganVersioned: boolean;
  agreement: Agreement;
  /**
   * The serial number of the leadership (term as leader) in which this replica proposed switching to the new state
   * machine version, or -1 if it has not proposed the switch.
   */
  #proposedIn = -1;
  /** The same for the level of rules. */
  #raisedIn = -1;

  constructor(driver: GroupDriver, log: Wal, setup: MachineSetup) {
    this.#driver = driver;
    this.#log = log;
    this.#beganVersioned = setup.beganVersioned === true;
    this.agreement = setup.agreement ?? { isAgreed: false };
  }

  get isDue(): boolean {
    return this.#isLevelDue || (this.#isAgreed && this.#driver.applier.version.isBehind);
  }

  get #isLevelDue(): boolean {
    const { applier } = this.#driver;
    return (this.agreement.rules ?? 0) > applier.version.level && this.#hasAgreedMembers && !applier.isClosing;
  }

  /** True if all members have announced the very version that this worker has loaded. */
  get #isAgreed(): boolean {
    const loaded = this.#driver.applier.version.code.version;
    return this.agreement.isAgreed && (this.agreement.version ?? loaded) === loaded && this.#hasAgreedMembers;
  }

  get #hasAgreedMembers(): boolean {
    return this.#driver.replica.state.configuration.epoch >= (this.agreement.epoch ?? 0);
  }

  /**
   * Proposes the switches that are due. Returns false while the leader must not propose commands.
   */
  admitsCommands(): boolean {
    return (!this.#isLevelDue || this.#raiseLevel()) && this.#switchVersion();
  }

  /** Does not wait for the slots of earlier leaders, because a second record of a level changes nothing. */
  #raiseLevel(): boolean {
    const { state, quiescence } = this.#driver.replica;
    const { leadershipSerial } = state;
    if (this.#raisedIn === leadershipSerial) return true;
    const { isUnused } = quiescence;
    if (!this.#propose(Buffer.from(JSON.stringify(rulesRecord(this.agreement.rules ?? 0))))) return false;
    if (isUnused) quiescence.discountProposal();
    this.#raisedIn = leadershipSerial;
    return true;
  }

  #switchVersion(): boolean {
    const { applier, replica, appliedWatermark } = this.#driver;
    const { active, isBehind, isInstalled } = applier.version;
    if (!isBehind || this.#proposedIn === replica.state.leadershipSerial) return true;
    // Not all members have announced the new machine version yet, so commands normally continue under the old one. The
    // exception is a new cluster whose machine had a version from the start: its first command must wait for the
    // switch, or it would run under version 0.
    if (!this.#isAgreed) return !(this.#beganVersioned && isInstalled && active === 0 && applier.commands === 0);
    // Wait until the slots of earlier leaders are applied, because one of them may already contain the version switch.
    if (appliedWatermark < replica.recoveryEnd || !this.#propose(applier.version.switchRecord(Date.now())))
      return false;
    this.#proposedIn = replica.state.leadershipSerial;
    return true;
  }

  #propose(text: Uint8Array): boolean {
    const driver = this.#driver;
    const { logTimeMs } = driver.applier;
    const size = RECORD_HEADER_BYTES + text.length;
    const length = BATCH_HEADER_BYTES + align(size, RECORD_ALIGNMENT);
    const at = driver.canPropose(length) ? this.#log.stage(length) : -1;
    if (at < 0) return false;
    const { stagedBytes, stagedWords } = this.#log;
    stagedBytes.fill(0, at, at + length);
    stagedWords.set([BATCH_MAGIC, 0, logTimeMs, highWord(logTimeMs), size, TYPE_SWITCH << RECORD_TYPE_SHIFT], at >> 2);
    stagedBytes.set(text, at + BATCH_HEADER_BYTES + RECORD_HEADER_BYTES);
    driver.propose(at, length);
    return true;
  }
}
