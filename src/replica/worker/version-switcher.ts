/**
 * The leader's part of a version switch. No shard changes its rules before every member has announced the new ones
 * (engine/machine-rollout), and the leader enforces this for commands from every lane and every node:
 *
 *   a user machine   the leader proposes the switch record itself, ahead of any further command
 *   the kv machine   callers request an upgrade, and the leader sets its version to the one that all members support
 */
import { align, highWord } from '../../base/bits.ts';
import { encodeInfo, encodeUpgrade, upgradeVersion } from '../../machine/kv/protocol/encode.ts';
import {
  KV_UPGRADE,
  KV_VERSION_LATEST,
  KV_VERSION_REQUIRED,
  SIDECAR_PREFIX_BYTES,
} from '../../machine/kv/protocol/layout.ts';
import { KV_VERSION_EXTENDED } from '../../machine/kv/protocol/request.ts';
import { KV_OK } from '../../machine/kv/protocol/single-key.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  COMMAND_HEADER_BYTES,
  RECORD_ALIGNMENT,
  RECORD_HEADER_BYTES,
  RECORD_TYPE_SHIFT,
  RECORD_TYPE_WORD,
  TYPE_COMMAND,
  TYPE_SWITCH,
} from '../../platform/memory/layout.ts';
import type { Wal } from '../../storage/wal/wal.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { Agreement, MachineSetup } from './protocol.ts';

const UPGRADE_BYTES = encodeUpgrade().length;
/**
 * The byte offset of the version number, both in the kv machine's upgrade command and in its reply to an INFO query.
 */
const VERSION_AT = 4;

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
  /** The sidecar mark, possibly empty, of the last kv upgrade that this replica proposed. */
  #upgradeMark: Uint8Array | undefined;
  #isKvLatest = false;

  constructor(driver: GroupDriver, log: Wal, setup: MachineSetup) {
    this.#driver = driver;
    this.#log = log;
    this.#beganVersioned = setup.beganVersioned === true;
    this.agreement = setup.agreement ?? { isAgreed: false, kvVersion: KV_VERSION_LATEST };
  }

  get isDue(): boolean {
    return this.#isAgreed && this.#driver.applier.version.isBehind;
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
   * Proposes the switch to a new machine version if it is due. Returns false while the leader must not propose
   * commands.
   */
  admitsCommands(): boolean {
    const { applier, replica, appliedWatermark } = this.#driver;
    const { active, isBehind, isInstalled } = applier.version;
    if (!isBehind || this.#proposedIn === replica.state.leadershipSerial) return true;
    // Not all members have announced the new machine version yet, so commands normally continue under the old one. The
    // exception is a new cluster whose machine had a version from the start: its first command must wait for the
    // switch, or it would run under version 0.
    if (!this.#isAgreed) return !(this.#beganVersioned && isInstalled && active === 0 && applier.commands === 0);
    // Wait until the slots of earlier leaders are applied, because one of them may already contain the version switch.
    return appliedWatermark >= replica.recoveryEnd && this.#propose();
  }

  /**
   * Sets the version of each kv upgrade in the batch about to be proposed. Callers cannot name the latest version
   * themselves, because a leader of the previous release would log it and its replicas would then diverge. Batches are
   * no longer scanned once the shard has that version.
   */
  adjustUpgrades(offset: number, length: number): void {
    if (this.#isKvLatest) return;
    const kvVersion = this.#hasAgreedMembers ? this.agreement.kvVersion : KV_VERSION_REQUIRED;
    if (this.#upgradeMark !== undefined && kvVersion === KV_VERSION_LATEST)
      this.#isKvLatest = this.#kvVersionOfShard(this.#upgradeMark) === KV_VERSION_LATEST;
    const { stagedBytes, stagedWords } = this.#log;
    for (
      let at = offset + BATCH_HEADER_BYTES;
      at < offset + length;
      at += align(stagedWords[at >> 2], RECORD_ALIGNMENT)
    ) {
      const markBytes = stagedWords[at >> 2] - COMMAND_HEADER_BYTES - UPGRADE_BYTES;
      if (markBytes !== 0 && markBytes !== SIDECAR_PREFIX_BYTES) continue;
      if (stagedWords[(at >> 2) + RECORD_TYPE_WORD] >>> RECORD_TYPE_SHIFT !== TYPE_COMMAND) continue;
      const payload = at + COMMAND_HEADER_BYTES;
      if (stagedBytes[payload + markBytes] !== KV_UPGRADE) continue;
      const command = stagedBytes.subarray(payload, payload + markBytes + UPGRADE_BYTES);
      if (upgradeVersion(command) < KV_VERSION_REQUIRED) continue;
      command[markBytes + VERSION_AT] = kvVersion;
      this.#upgradeMark = command.slice(0, markBytes);
    }
  }

  /** Returns the version of the kv machine that the shard already runs, or 0 if unknown. */
  #kvVersionOfShard(mark: Uint8Array): number {
    const { applier } = this.#driver;
    if (applier.isRestoring) return 0;
    const query = Uint8Array.of(...mark, ...encodeInfo());
    applier.query(query, new Int32Array(query.buffer), 0, query.length, Number.MAX_SAFE_INTEGER);
    return applier.queryLength > VERSION_AT && applier.queryBytes[0] === KV_OK ? applier.queryBytes[VERSION_AT] : 0;
  }

  #propose(): boolean {
    const driver = this.#driver;
    const { logTimeMs, version } = driver.applier;
    const text = version.switchRecord(this.agreement.kvVersion >= KV_VERSION_EXTENDED ? Date.now() : undefined);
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
