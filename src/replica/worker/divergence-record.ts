/**
 * Makes a divergence outlast a restart. Without it, a restarted replica would serve its wrong state until it had heard
 * from the others again.
 *
 *   stop or dispute ─▶ record ─▶ restart ─▶ in doubt ─▶ a quorum agrees ─▶ snapshot ─▶ the record is removed
 *
 * A replica gets a record when it is known to differ from another: it was outvoted, it is in a dispute, or it threw at a
 * command that a peer has applied. Its logged results may be wrong, so other code may replay its log with other results.
 * Rolling a bad deployment back therefore repairs the replica, unless a snapshot already holds the wrong state.
 */
import {
  type Divergence,
  readDivergence,
  removeDivergence,
  writeDivergence,
} from '../../storage/snapshot/divergence-file.ts';
import { DivergenceError } from '../group/divergence-guard.ts';
import type { GroupDriver } from '../group/driver.ts';
import type { SnapshotManager } from '../snapshot/manager.ts';

export class DivergenceRecord {
  readonly #driver: GroupDriver;
  readonly #directory: string;
  readonly #warn: (text: string) => void;
  #stored: Divergence | undefined;
  #hasAskedForSnapshot = false;
  /** True if the record names a wrong state that is gone. The first tick corrects it, since a start may yet be refused. */
  #isStateReplaced = false;

  /** `directory` holds the group's snapshots. */
  constructor(driver: GroupDriver, directory: string, warn: (text: string) => void) {
    this.#driver = driver;
    this.#directory = directory;
    this.#warn = warn;
    this.#stored = readDivergence(directory);
  }

  /** True if the replica has differed from a peer in an earlier run, so that its logged results need not be reproduced. */
  get hasDiffered(): boolean {
    return this.#stored !== undefined;
  }

  /**
   * Takes up a stored divergence after the replay. Returns the error with which the group must stop again, if any.
   *
   * @param isChanged True if the replay gave other results than the earlier run.
   */
  resume(isChanged: boolean): DivergenceError | undefined {
    if (this.#stored === undefined) return undefined;
    const { slot, evidence } = this.#stored;
    const { groupId, divergence, replica } = this.#driver;
    // The replies of such a replica agree, so a quorum's confirmation would prove nothing. A later snapshot is a peer's.
    if (evidence === 'state' && !isChanged && replica.state.snapshotWatermark <= slot)
      return new DivergenceError(slot, evidence);
    this.#isStateReplaced = evidence === 'state';
    if (isChanged)
      this.#warn(
        `Shard ${groupId} had diverged on this replica, and its log now replays with other results. The replica serves again once a majority agrees with them.`,
      );
    divergence.requireConfirmation(slot);
    return undefined;
  }

  note(evidence: Divergence['evidence']): void {
    if (evidence === 'dispute' && this.#stored !== undefined) return;
    this.#write({ slot: Math.max(1, this.#driver.appliedWatermark, this.#stored?.slot ?? 0), evidence });
  }

  /** Called on every tick. Removes the record once no start will replay the doubted commands again. */
  tick(snapshots: SnapshotManager | undefined): void {
    const { divergence, appliedWatermark, replica } = this.#driver;
    if (this.#stored === undefined) return;
    if (this.#isStateReplaced) this.#write({ slot: this.#stored.slot, evidence: 'replies' });
    if (divergence.isInDoubt || appliedWatermark < this.#stored.slot) return;
    if (replica.state.snapshotWatermark >= this.#stored.slot) {
      this.#stored = undefined;
      this.#attempt(() => removeDivergence(this.#directory));
    } else if (!this.#hasAskedForSnapshot) snapshots?.request();
    this.#hasAskedForSnapshot = true;
  }

  #write(divergence: Divergence): void {
    this.#stored = divergence;
    this.#isStateReplaced = false;
    this.#hasAskedForSnapshot = false;
    this.#attempt(() => writeDivergence(this.#directory, divergence));
  }

  /** A failure only warns: the worker's other groups must continue, and the members compare again after a restart. */
  #attempt(change: () => void): void {
    try {
      change();
    } catch (error) {
      this.#warn(`The divergence of shard ${this.#driver.groupId} cannot be recorded on disk: ${String(error)}`);
    }
  }
}
