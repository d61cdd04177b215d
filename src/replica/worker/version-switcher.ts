/**
 * The leader's part of a switch of the machine's version or of the level of rules. No shard switches before every member
 * has announced its support (coordinator/rollout/machine-rollout). The leader proposes the switch record itself, ahead
 * of any further command from any lane or node.
 */
import { align } from '../../base/bits.ts';
import { RULES_08 } from '../../base/rules.ts';
import {
  BATCH_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  TYPE_SWITCH,
} from '../../rings/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import { writeBatchHeader } from '../apply/batch-header.ts';
import { rulesRecord } from '../apply/rules-record.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { Agreement, MachineSetup } from './protocol.ts';
import type { TimeKeeper } from './time-keeper.ts';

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
  /** The same for the level of rules, and the level that was proposed. */
  #raisedIn = -1;
  #raisedTo = 0;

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
  admitsCommands(time: TimeKeeper): boolean {
    return (!this.#isLevelDue || this.#raiseLevel(time)) && this.#switchVersion(time);
  }

  /** True until the agreed record of RULES_08 is applied. Commands wait for it, so that they get exact log time. */
  get awaitsTerms(): boolean {
    return this.#isLevelDue && (this.agreement.rules ?? 0) >= RULES_08;
  }

  /**
   * Does not wait for the slots of earlier leaders, because a second record of a level changes nothing. If an opening
   * among them makes this record void, the shard has RULES_08 already.
   */
  #raiseLevel(time: TimeKeeper): boolean {
    const { state, quiescence } = this.#driver.replica;
    const { leadershipSerial } = state;
    const { rules = 0 } = this.agreement;
    if (this.#raisedIn === leadershipSerial && this.#raisedTo >= rules) return true;
    if (this.#driver.applier.version.level >= RULES_08 && !time.open(false)) return false;
    const { idleTicks } = quiescence;
    if (!this.#propose(Buffer.from(JSON.stringify(rulesRecord(rules))), time)) return false;
    quiescence.discountProposal(idleTicks);
    this.#raisedIn = leadershipSerial;
    this.#raisedTo = rules;
    return true;
  }

  #switchVersion(time: TimeKeeper): boolean {
    const { applier, replica } = this.#driver;
    const { active, isBehind, isInstalled } = applier.version;
    if (!isBehind || this.#proposedIn === replica.state.leadershipSerial) return true;
    // Not all members have announced the new machine version yet, so commands normally continue under the old one. The
    // exception is a new cluster whose machine had a version from the start: its first command must wait for the
    // switch, or it would run under version 0.
    if (!this.#isAgreed) return !(this.#beganVersioned && isInstalled && active === 0 && applier.commands === 0);
    // Wait until the slots of earlier leaders are applied, because one of them may already contain the version switch.
    // The calendar follows the switch, so that the timers whose date has passed run under the new version.
    if (!time.open(false) || !this.#propose(applier.version.switchRecord(this.#driver.wallMs()), time)) return false;
    this.#proposedIn = replica.state.leadershipSerial;
    return true;
  }

  #propose(text: Uint8Array, { tag }: TimeKeeper): boolean {
    const driver = this.#driver;
    const size = RECORD_HEADER_BYTES + text.length;
    const length = BATCH_HEADER_BYTES + align(size, RECORD_ALIGNMENT);
    const at = driver.canPropose(length) ? this.#log.stage(length) : -1;
    if (at < 0) return false;
    const { stagedBytes, stagedWords } = this.#log;
    stagedBytes.fill(0, at, at + length);
    writeBatchHeader(stagedWords, at, tag, 0);
    stagedWords.set([size, TYPE_SWITCH << RECORD_TYPE_SHIFT], (at + BATCH_HEADER_BYTES) >> 2);
    stagedBytes.set(text, at + BATCH_HEADER_BYTES + RECORD_HEADER_BYTES);
    driver.propose(at, length);
    return true;
  }
}
