/**
 * The leader's part of a switch of the machine's version or of the level of rules. No shard switches before every member
 * has announced its support (coordinator/rollout/machine-rollout). The leader proposes the switch record itself, ahead
 * of any further command from any lane or node. A record of the rules also gives the history its id (apply/history-identity).
 */
import { HISTORY_IDENTITY_FROM, includesRules, OLDEST_PEER_RULES, RULES_06, TERMS_FROM } from '../../base/rules.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import { writeBatchHeader } from '../apply/batch-header.ts';
import { IDENTITY_SHARD } from '../apply/history-identity.ts';
import { rulesRecord } from '../apply/rules-record.ts';
import { batchBytesOf, writeSwitchBatch } from '../apply/switch-batch.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { Agreement, MachineSetup } from './protocol.ts';
import type { TimeKeeper } from './time-keeper.ts';

export class VersionSwitcher {
  readonly #driver: GroupDriver;
  readonly #log: Wal;
  readonly #beganVersioned: boolean;
  readonly #historyId: number | undefined;
  agreement: Agreement;
  /**
   * The serial number of the leadership (term as leader) in which this replica proposed switching to the new state
   * machine version, or -1 if it has not proposed the switch.
   */
  #proposedIn = -1;
  /** The same for the level of rules, and the level that was proposed. */
  #raisedIn = -1;
  #raisedTo = 0;

  /** `historyId` is logged if the history has no id. */
  constructor(driver: GroupDriver, log: Wal, setup: MachineSetup, historyId?: number) {
    this.#historyId = driver.groupId === IDENTITY_SHARD ? historyId : undefined;
    this.#driver = driver;
    this.#log = log;
    this.#beganVersioned = setup.beganVersioned === true;
    this.agreement = setup.agreement ?? { isAgreed: false, rules: RULES_06 };
  }

  get isDue(): boolean {
    return this.#isRecordDue() || (this.#isAgreed() && this.#driver.applier.version.isBehind);
  }

  /** A restored shard may have its rules, but no id. */
  #isRecordDue(): boolean {
    const { version, isClosing } = this.#driver.applier;
    return this.#isLevelDue() || (this.#needsId(version.rules) && !isClosing);
  }

  #needsId(rules: number): boolean {
    const { history } = this.#driver.applier.version;
    return this.#historyId !== undefined && rules >= HISTORY_IDENTITY_FROM && history?.id === undefined;
  }

  /** Callers rely on OLDEST_PEER_RULES, so those do not wait until the shard has the members that have agreed. */
  #agreedRules(): number {
    const { rules } = this.agreement;
    return this.#hasAgreedMembers() ? rules : Math.min(rules, OLDEST_PEER_RULES);
  }

  #isLevelDue(): boolean {
    const { applier } = this.#driver;
    return !includesRules(applier.version.rules, this.#agreedRules()) && !applier.isClosing;
  }

  /** True if all members have announced the very version that this worker has loaded. */
  #isAgreed(): boolean {
    const loaded = this.#driver.applier.version.code.version;
    return this.agreement.isAgreed && (this.agreement.version ?? loaded) === loaded && this.#hasAgreedMembers();
  }

  #hasAgreedMembers(): boolean {
    return this.#driver.replica.state.configuration.epoch >= (this.agreement.epoch ?? 0);
  }

  /**
   * Proposes the switches that are due. Returns false while the leader must not propose commands.
   */
  admitsCommands(time: TimeKeeper): boolean {
    return (!this.#isRecordDue() || this.#raiseLevel(time)) && this.#switchVersion(time);
  }

  /** True until the agreed record of RULES_08 is applied. Commands wait for it, so that they get exact log time. */
  get awaitsTerms(): boolean {
    return this.#isLevelDue() && this.agreement.rules >= TERMS_FROM;
  }

  /**
   * Does not wait for the slots of earlier leaders, because a second record of a level changes nothing. If an opening
   * among them makes this record void, the shard has RULES_08 already. Further rules must not be lost in that way, so
   * they follow in a second record, within this leader's own term.
   */
  #raiseLevel(time: TimeKeeper): boolean {
    const { state, quiescence } = this.#driver.replica;
    const { leadershipSerial } = state;
    const hasTerms = this.#driver.applier.version.rules >= TERMS_FROM;
    const agreed = this.#isLevelDue() ? this.#agreedRules() : this.#driver.applier.version.rules;
    const rules = hasTerms ? agreed : Math.min(agreed, TERMS_FROM);
    if (this.#raisedIn === leadershipSerial && includesRules(this.#raisedTo, rules)) return true;
    if (hasTerms && !time.open(false)) return false;
    const { idleTicks } = quiescence;
    const historyId = this.#needsId(rules) ? this.#historyId : undefined;
    const text = Buffer.from(JSON.stringify({ ...rulesRecord(rules), historyId }));
    const at = this.#stage(text);
    if (at < 0) return false;
    // This record runs no code of the machine, so it needs no log time.
    writeBatchHeader(this.#log.stagedWords, at, time.tag, 0);
    this.#driver.propose(at, batchBytesOf(text));
    // A backup reads the id after a linearizable read.
    if (historyId !== undefined) this.#driver.replica.holdReads();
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
    if (!this.#isAgreed()) return !(this.#beganVersioned && isInstalled && active === 0 && applier.commands === 0);
    // Wait until the slots of earlier leaders are applied, because one of them may already contain the version switch.
    if (!time.admitsSwitch()) return false;
    const text = applier.version.switchRecord(this.#driver.wallMs());
    const at = this.#stage(text);
    if (at < 0) return false;
    time.proposeSwitch(at, batchBytesOf(text));
    this.#proposedIn = replica.state.leadershipSerial;
    return true;
  }

  /** Stages a batch of one switch record, without its header. Returns its offset, or -1 if there is no room. */
  #stage(text: Uint8Array): number {
    const length = batchBytesOf(text);
    const at = this.#driver.canPropose(length) ? this.#log.stage(length) : -1;
    if (at >= 0) writeSwitchBatch(this.#log.stagedBytes, this.#log.stagedWords, at, text);
    return at;
  }
}
