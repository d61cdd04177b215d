/** Asks the local replicas of a shard for a snapshot, repeats the request, and notices if the snapshot fails. */

import { setTimeout as delay } from 'node:timers/promises';
import { SynodError } from '../../base/errors.ts';
import { withoutQuote } from '../../base/machine-quotes.ts';
import type { GroupId, Slot } from '../../base/types.ts';
import { SNAPSHOT_FAILURES, SNAPSHOT_WATERMARK } from '../../rings/layout.ts';
import type { StatusReader } from '../../rings/status-block.ts';
import type { WorkerSlot } from './supervisor.ts';

/** A request is repeated at this interval, because it is lost if the worker restarts. */
const REPEAT_MS = 5000;
const POLL_MS = 10;
/** Callers wait while the final snapshots are taken. */
const FINAL_POLL_MS = 2;

/** The part of the coordinator that a request needs. */
export interface SnapshotHost {
  statusesOf(shard: GroupId): StatusReader[];
  slot(replica: number, shard: GroupId): Pick<WorkerSlot, 'post'>;
  readonly calls: { failureOf(shard: GroupId): SynodError | undefined };
}

export class SnapshotRequest {
  /** The status of each local replica. */
  readonly statuses: readonly StatusReader[];
  readonly #host: SnapshotHost;
  readonly #shard: GroupId;
  readonly #isFinal: boolean;
  readonly #failuresBefore: number[];
  #asked: readonly number[] = [];
  #dueMs = Number.NEGATIVE_INFINITY;

  /** A final snapshot, as at close or for resharding, also stops the shard's timers. */
  constructor(host: SnapshotHost, shard: GroupId, { isFinal = false } = {}) {
    this.statuses = host.statusesOf(shard);
    this.#host = host;
    this.#shard = shard;
    this.#isFinal = isFinal;
    this.#failuresBefore = this.statuses.map((status) => status.snapshot(SNAPSHOT_FAILURES));
  }

  /** True before the first request, and when it is time to repeat the last one. */
  get isDue(): boolean {
    return performance.now() >= this.#dueMs;
  }

  /** Asks these replicas, or else all local ones. */
  send(replicas: readonly number[] = [...this.statuses.keys()]): void {
    if (replicas.length === 0) return;
    const message = { kind: 'snapshot', groupId: this.#shard, isFinal: this.#isFinal } as const;
    for (const replica of replicas) this.#host.slot(replica, this.#shard).post(message);
    this.#asked = replicas;
    this.#dueMs = performance.now() + REPEAT_MS;
  }

  /** Returns a running replica whose newest snapshot reaches `slot`, or undefined if there is none. */
  replicaAt(slot: Slot): number | undefined {
    const replica = this.statuses.findIndex(
      (status) => status.error === 0 && status.snapshot(SNAPSHOT_WATERMARK) >= slot,
    );
    return replica < 0 ? undefined : replica;
  }

  /** The error, once a snapshot has failed at every replica that was asked. */
  get failure(): SynodError | undefined {
    const hasFailed = (replica: number): boolean =>
      this.statuses[replica].snapshot(SNAPSHOT_FAILURES) > this.#failuresBefore[replica];
    if (this.#asked.length === 0 || !this.#asked.every(hasFailed)) return undefined;
    const reason = this.statuses[this.#asked[0]].snapshotFailure;
    if (withoutQuote(reason) !== reason) {
      const text = `The snapshot of shard ${this.#shard} failed, because ${withoutQuote(reason)}.`;
      return new SynodError('ERR_SYNOD_MACHINE_FAILED', text, { cause: new Error(reason) });
    }
    const isFull = /ENOSPC|EDQUOT|no space/i.test(reason);
    return new SynodError(
      isFull ? 'ERR_SYNOD_DISK_FULL' : 'ERR_SYNOD_DIRECTORY',
      `The snapshot of shard ${this.#shard} failed (${reason}). ${isFull ? 'Free some space' : 'Check its directory'}, then try again.`,
    );
  }

  /**
   * Requests snapshots until `find` returns something, and resolves with that. Rejects if `find` throws, or the shard or
   * its snapshot fails. `choose` returns the replicas to ask, which may be none for now. The default is all.
   */
  async wait<Found>(
    find: () => Found | undefined | Promise<Found | undefined>,
    choose?: () => number[],
  ): Promise<Found> {
    for (; ; await delay(this.#isFinal ? FINAL_POLL_MS : POLL_MS)) {
      const found = await find();
      if (found !== undefined) return found;
      const failure = this.#host.calls.failureOf(this.#shard) ?? this.failure;
      if (failure !== undefined) throw failure;
      if (this.isDue) this.send(choose?.());
    }
  }
}
