/** The in-process cluster. */

import { renderMetrics, samplesOf } from '../api/status/prometheus.ts';
import type { ClusterStatus } from '../api/status/status.ts';
import { SynodError } from '../base/errors.ts';
import type { Config } from '../config/index.ts';
import { closed } from '../coordinator/calls/errors.ts';
import { checkBytes } from '../coordinator/calls/validate.ts';
import type { Inspection } from '../coordinator/workers/inspections.ts';
import { isQueryError } from '../wire/refusals.ts';
import { Engine } from './engine.ts';

/** The handle that `openCluster` returns. All replicas of all shards run in this process. */
export class Cluster extends Engine {
  get #config(): Config {
    return this.coordinator.config as Config;
  }

  /** Returns the current state of every shard, replica and worker. */
  status(): ClusterStatus {
    return this.coordinator.status();
  }

  /** Returns `status()` in the Prometheus text format. */
  metrics(): string {
    return renderMetrics(samplesOf(this.status()));
  }

  /**
   * Asks the leader of a shard to transfer leadership. The call returns at once, and a `leader` event follows if the
   * leader changes. The request is not repeated. If the replica cannot be reached or may not lead, the leader
   * stays, but has no lease until the next election.
   *
   * @param replica The new leader's index, from 0.
   * @param last A command that is applied after all other commands of the old leader, or not at all.
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if there is no such shard or replica.
   * @throws {SynodError} `ERR_SYNOD_NO_LEADER` if the shard has no leader.
   */
  transferLeadership(shard: number, replica: number, last?: Uint8Array): void {
    if (!this.#exists(shard, replica)) throw noSuch(shard, replica);
    checkBytes(last, this.#config, this.calls.isForged);
    const leader = this.calls.router.leaderOf(shard);
    if (leader < 0) throw new SynodError('ERR_SYNOD_NO_LEADER', `Shard ${shard} currently has no leader. Try again.`);
    this.coordinator.slot(leader, shard).post({ kind: 'transfer', groupId: shard, memberIndex: replica, last });
  }

  /**
   * Asks every replica of the shard to take a snapshot, without waiting for it. The log is kept back to the oldest of
   * the last `snapshotsKept` snapshots.
   *
   * @throws {SynodError} `ERR_SYNOD_CONFIG` if there is no such shard.
   */
  snapshot(shard: number): void {
    if (!this.#exists(shard, 0)) throw noSuch(shard, 0);
    this.coordinator.snapshot(shard);
  }

  /**
   * Kills a worker thread, to test how a program handles a crash. The worker is restarted automatically.
   *
   * @category Advanced
   */
  terminateWorker(replica: number, worker: number): void {
    this.coordinator.terminate(replica, worker);
  }

  /**
   * Cuts or restores the link between two replicas, to test how a program handles a partition.
   *
   * @category Advanced
   */
  setLink(replica: number, other: number, isUp: boolean): void {
    this.coordinator.setLink(replica, other, isUp);
  }

  /** @internal Returns the replicas whose link to `replica` has been cut with `setLink`. */
  unlinkedOf(replica: number): number[] {
    return this.coordinator.parts.memory.innerLinks.cutFrom(replica);
  }

  /**
   * Queries one replica's state machine directly, whatever it has applied so far. Use it to compare replicas.
   *
   * @category Advanced
   */
  inspect(shard: number, replica: number, query: Uint8Array): Promise<Inspection> {
    if (this.isClosing) return Promise.reject(closed());
    if (!this.#exists(shard, replica)) return Promise.reject(noSuch(shard, replica));
    return this.coordinator.inspect(shard, replica, query);
  }

  /**
   * Moves a shard's log time (the replicated clock by which keys expire) forward by `ms` at once. It requires
   * durability `'memory'`, and is used by `synod/testing`.
   * @internal
   */
  async advanceLogTime(shard: number, ms: number): Promise<void> {
    if (this.#config.durability !== 'memory' || !Number.isSafeInteger(ms) || ms < 0)
      throw new SynodError(
        'ERR_SYNOD_CONFIG',
        "advanceLogTime needs durability 'memory' and a whole, non-negative number of milliseconds.",
      );
    const leader = this.calls.router.leaderOf(shard);
    if (!this.#exists(shard, 0) || leader < 0) throw noSuch(shard, leader);
    for (let replica = 0; replica < this.#config.replicas; replica++)
      this.coordinator.slot(replica, shard).post({ kind: 'advance', groupId: shard, ms });
    // Send a dummy query to wait until the leader's worker has handled the 'advance' message. A worker handles messages
    // in order, so any answer, even an error, shows that the shard's clock has advanced.
    await this.coordinator.inspect(shard, leader, new Uint8Array(8)).catch((error: SynodError) => {
      if (!isQueryError(error)) throw error;
    });
  }

  #exists(shard: number, replica: number): boolean {
    const { shards, replicas } = this.#config;
    return isIndex(shard, shards) && isIndex(replica, replicas);
  }
}

function isIndex(value: number, count: number): boolean {
  return Number.isInteger(value) && value >= 0 && value < count;
}

function noSuch(shard: number, replica: number): SynodError {
  return new SynodError(
    'ERR_SYNOD_CONFIG',
    `There is no replica ${replica} of shard ${shard}. Replicas and shards are numbered from 0.`,
  );
}
