/**
 * Reports to the application thread about a group's state machine: its active version, snapshots that could not capture
 * all of its state, and hashes of its state. It also requests the snapshots that spare changed code a replay.
 */
import { RULES_06 } from '../../base/rules.ts';
import type { Slot } from '../../base/types.ts';
import type { StateHash, StateScanner } from '../apply/state-scanner.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { IdleSnapshots } from '../snapshot/idle-snapshots.ts';
import type { SnapshotManager } from '../snapshot/manager.ts';
import type { WorkerMessage } from '../worker/protocol.ts';

const UNSTORABLE =
  'contains a function, a getter or a class instance. Until a command removes it, snapshots and backups fail.';
const DRIFTED =
  'has changed outside apply, so its replicas diverge. Look for a query, or a callback of setTimeout or of a promise, that changes it.';

export class MachineReporter {
  readonly #driver: GroupDriver;
  readonly #snapshots: SnapshotManager | undefined;
  readonly #post: (message: WorkerMessage) => void;
  /**
   * The state machine version that was last reported to the application thread. It starts at 0, or at -1 for a machine
   * that was added to existing kv data.
   */
  #version: number;
  #level = RULES_06;
  #wasHashable = true;
  #hadDrifted = false;
  /** The shard's commit watermark when this replica first had a leader. */
  #joinedAt: Slot | undefined;
  readonly #idle: IdleSnapshots | undefined;

  constructor(
    driver: GroupDriver,
    snapshots: SnapshotManager | undefined,
    post: (message: WorkerMessage) => void,
    idle?: IdleSnapshots,
  ) {
    this.#idle = idle;
    this.#driver = driver;
    this.#snapshots = snapshots;
    this.#post = post;
    this.#version = driver.applier.version.code.beganAsKv === true ? -1 : 0;
  }

  /** True while the group must be ticked, although it may have quiesced. */
  get isWaiting(): boolean {
    const { applier, appliedWatermark } = this.#driver;
    const { scanner } = applier;
    if (this.#idle?.isPending === true || applier.version.rules > this.#level) return true;
    if (scanner === undefined) return false;
    if (scanner.isAsked || scanner.result !== undefined || scanner.hasDrifted !== this.#hadDrifted) return true;
    return applier.isComparable && (scanner.isRead || scanner.isBusy || !scanner.hasShared(appliedWatermark));
  }

  /**
   * Reports version changes and new state hashes. It is called once per tick while the group is
   * active.
   */
  report(clockMs: Float64Array): void {
    const { applier, appliedWatermark, groupId } = this.#driver;
    this.reportVersion();
    if (this.#idle?.isDue(clockMs) === true) this.#snapshots?.requestIdle();
    const { plainState, scanner } = applier;
    if (plainState === undefined || scanner === undefined) return;
    if (applier.isComparable && scanner.hasFallenIdle(appliedWatermark, clockMs)) scanner.hash(appliedWatermark);
    if (applier.isComparable && scanner.hasShared(appliedWatermark)) scanner.recheck(clockMs);
    if (scanner.hasDrifted && !this.#hadDrifted)
      this.#post({ kind: 'warning', message: `The state of shard ${groupId} ${DRIFTED}` });
    this.#hadDrifted = scanner.hasDrifted;
    // What cannot be hashed cannot be stored by a built-in codec either, and the next snapshot may be hours away.
    if (this.#wasHashable && !scanner.isHashable && plainState.keepsOnlyData)
      this.#post({ kind: 'warning', message: `The state of shard ${groupId} ${UNSTORABLE}` });
    this.#wasHashable = scanner.isHashable;
    this.#reportResult(scanner);
    if (scanner.isAsked && !scanner.isBusy) this.#answerWithoutHashing(scanner);
  }

  /** A hash that lacks the commands which this node has missed would confirm code that applies them wrongly. */
  #reportResult(scanner: StateScanner): void {
    this.#joinedAt ??= this.#leaderCommit;
    if (this.#joinedAt === undefined || scanner.result === undefined) return;
    if (scanner.result.watermark >= this.#joinedAt) this.#reportHash(scanner.result);
    scanner.result = undefined;
  }

  get #leaderCommit(): Slot | undefined {
    const { isLeader, commitWatermark, recoveryEnd, state } = this.#driver.replica;
    if (isLeader) return commitWatermark >= recoveryEnd ? commitWatermark : undefined;
    return state.heardBallot > 0 ? state.heardCommit : undefined;
  }

  /** Ends a request for a hash if the last one is current, or if there can be none. */
  #answerWithoutHashing(scanner: StateScanner): void {
    const { applier, appliedWatermark: watermark, groupId } = this.#driver;
    if (!applier.isObservable) return;
    const hasNone = !applier.isComparable || !scanner.isHashable;
    if (hasNone) this.#post({ kind: 'stateHash', groupId, watermark, hash: undefined });
    if (hasNone || scanner.hasShared(watermark)) scanner.isAsked = false;
  }

  #reportHash({ watermark, hash }: StateHash): void {
    const { chain, groupId } = this.#driver;
    const log = chain.knows(watermark) ? { origin: chain.origin, hash: chain.hashAt(watermark) } : undefined;
    this.#post({ kind: 'stateHash', groupId, watermark, hash, log });
  }

  /**
   * Tells the application thread if the state machine's active version has changed. After a version switch it also
   * requests a snapshot, so that a restart does not replay the switch and run the `init` or `migrate` of newer code.
   */
  reportVersion(): void {
    const { active, isInstalled, switchSlot, rules: level } = this.#driver.applier.version;
    if (level > this.#level) this.#post({ kind: 'rules', groupId: this.#driver.groupId, level });
    this.#level = level;
    if (!isInstalled || active === this.#version) return;
    this.#version = active;
    if (switchSlot >= 0) this.#snapshots?.request();
    this.#post({ kind: 'machineVersion', groupId: this.#driver.groupId, version: active });
  }
}
