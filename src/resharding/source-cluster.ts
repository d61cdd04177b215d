/**
 * A cluster that is opened with its old shard count, only to write its state to snapshots for resharding. It starts
 * like any cluster, so a quorum recovers every acknowledged command, whatever state the directory was left in.
 */

import { keysOfShards } from '../api/routing.ts';
import type { GroupId, Slot } from '../base/types.ts';
import { awaitApplied, barrierOf } from '../capture/barrier.ts';
import type { Coordinator } from '../coordinator/coordinator.ts';
import { inEachShard } from '../coordinator/each-shard.ts';
import { SnapshotRequest } from '../coordinator/workers/snapshot-request.ts';

export class SourceCluster {
  readonly #coordinator: Coordinator;

  constructor(coordinator: Coordinator) {
    this.#coordinator = coordinator;
  }

  /**
   * Snapshots every shard. Resolves with, for each shard, the index of a replica whose newest snapshot includes every
   * acknowledged command.
   */
  async capture(onProgress: (done: number) => void): Promise<number[]> {
    const keys = keysOfShards(this.#coordinator.parts.routing);
    const port = barrierOf(this.#coordinator);
    let done = 0;
    return inEachShard(keys.length, async (shard) => {
      const replica = await this.#snapshotOne(shard, await awaitApplied(port, shard, keys[shard]));
      onProgress(++done);
      return replica;
    });
  }

  /**
   * Makes one replica take a snapshot that reaches `slot`, and resolves with that replica's index. The other replicas
   * are not asked, which saves time and disk space.
   */
  #snapshotOne(shard: GroupId, slot: Slot): Promise<number> {
    const request = new SnapshotRequest(this.#coordinator, shard, { isFinal: true });
    const choose = (): number[] => {
      const replica = request.statuses.findIndex(({ error, applied }) => error === 0 && applied >= slot);
      return replica < 0 ? [] : [replica];
    };
    return request.wait(() => request.replicaAt(slot), choose);
  }
}
