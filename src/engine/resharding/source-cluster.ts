/**
 * A cluster that is opened with its old shard count, only to write its state to snapshots for resharding. It starts
 * like any cluster, so a quorum recovers every acknowledged command, whatever state the directory was left in.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { keysOfShards } from '../../api/routing.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import { SNAPSHOT_FAILURES, SNAPSHOT_WATERMARK } from '../../rings/layout.ts';
import { awaitApplied, barrierOf, snapshotFailure } from '../capture/barrier.ts';

const SHARDS_AT_ONCE = 16;
const POLL_MS = 2;
/** A snapshot request is repeated at this interval, because the request is lost if the worker restarts. */
const REPEAT_MS = 5000;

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
    const replicas: number[] = [];
    for (let first = 0; first < keys.length; first += SHARDS_AT_ONCE) {
      const captures = keys.slice(first, first + SHARDS_AT_ONCE).map(async (key, i) => {
        return this.#snapshotOne(first + i, await awaitApplied(port, first + i, key));
      });
      replicas.push(...(await Promise.all(captures)));
      onProgress(replicas.length);
    }
    return replicas;
  }

  /**
   * Makes one replica take a snapshot that reaches `slot`, and resolves with that replica's index. The other replicas
   * are not asked, which saves time and disk space.
   */
  async #snapshotOne(shard: GroupId, slot: Slot): Promise<number> {
    const statuses = this.#coordinator.statusesOf(shard);
    const failures = statuses.map((status) => status.snapshot(SNAPSHOT_FAILURES));
    for (let askAtMs = 0; ; await delay(POLL_MS)) {
      const failure = this.#coordinator.calls.failureOf(shard);
      if (failure !== undefined) throw failure;
      const done = statuses.findIndex((status) => status.error === 0 && status.snapshot(SNAPSHOT_WATERMARK) >= slot);
      if (done >= 0) return done;
      const failed = statuses.find((status, replica) => status.snapshot(SNAPSHOT_FAILURES) > failures[replica]);
      if (failed !== undefined) throw snapshotFailure(shard, failed);
      const replica = statuses.findIndex(({ error, applied }) => error === 0 && applied >= slot);
      if (replica < 0 || performance.now() < askAtMs) continue;
      this.#coordinator.slot(replica, shard).post({ kind: 'snapshot', groupId: shard, isFinal: true });
      askAtMs = performance.now() + REPEAT_MS;
    }
  }
}
