/**
 * Creates and tracks the lanes of one handle. A lane is a shared-memory channel to one shard. It consists of one ring
 * buffer for requests, which the shard's worker in every local replica can read, and one ring buffer per local replica
 * for replies.
 *
 *   make ─▶ announced to workers and router ─▶ … ─▶ end ─▶ its session ends in the log ─▶ remove
 */
import { SynodError } from '../../base/errors.ts';
import { LANES_PER_GROUP_MAX } from '../../base/limits.ts';
import type { GroupId } from '../../base/types.ts';
import type { EngineConfig } from '../../config/types.ts';
import { addressSpaceLimit, checkRoomForBuffers } from '../../platform/address-space.ts';
import { countShared } from '../../platform/memory/gc-pressure.ts';
import type { LaneData } from '../../replica/worker/protocol.ts';
import { createLane, isLaneIdle } from '../../rings/lane-writer.ts';
import { LANE_WRITES } from '../../rings/layout.ts';
import { createRing } from '../../rings/ring.ts';
import { mintId } from '../../storage/datadir/files.ts';
import { ClosingLanes } from './closing-lanes.ts';
import { type Bell, LaneClient } from './lane-client.ts';
import type { Router } from './router.ts';

/** What the registry needs from the workers. */
export interface LaneWorkers {
  /** Returns the objects that wake the workers hosting `group`, indexed by replica. */
  bellsOf(group: GroupId): readonly Bell[];
  /**
   * Tells the workers about a new lane. `isKept` is true if the lane's session must stay open after this handle closes.
   */
  announce(lane: LaneClient, isKept: boolean): void;
  withdraw(laneId: number, group: GroupId): void;
  /** Returns the highest log position that the handle may have seen before it got this registry. */
  floorOf?(group: GroupId): number;
}

/**
 * Returns the index in the shared `counts` array at which a group's number of open lanes is stored. Index 0 is taken by
 * the last lane id.
 */
const countOf = (group: GroupId): number => 1 + group;

export class LaneRegistry {
  /** The last lane id and the number of lanes per group. This memory is shared with the registries of other threads. */
  readonly counts: SharedArrayBuffer;
  readonly #countWords: Int32Array;
  readonly #config: EngineConfig;
  readonly #router: Router;
  readonly #workers: LaneWorkers;
  readonly #lanes = new Map<number, LaneClient>();
  /** The lanes whose sessions stay open when this handle closes, so that they can be resumed with their tokens. */
  readonly #kept = new Set<LaneClient>();
  readonly #endings = new ClosingLanes((lane) => this.remove(lane));
  /** For each group, the highest applied log position that this handle has observed in a reply or a local read. */
  readonly #seen: Float64Array<ArrayBuffer>[] = [];
  readonly #addressSpace = addressSpaceLimit();

  constructor(config: EngineConfig, router: Router, workers: LaneWorkers, counts?: SharedArrayBuffer) {
    this.#config = config;
    this.#router = router;
    this.#workers = workers;
    this.counts = counts ?? new SharedArrayBuffer(4 * countOf(config.shards));
    this.#countWords = new Int32Array(this.counts);
  }

  make(group: GroupId, kind: number): LaneClient {
    this.#checkRoom(group);
    const nonce = mintId();
    return this.#make(group, kind, nonce, nonce, false);
  }

  /**
   * Creates a lane whose session stays open when this handle closes. `nonce` is the random id of the session, and
   * `attempt` is the random id of this attempt to open it. Passing the same value for both creates a new session;
   * different values resume an existing session.
   */
  makeKept(group: GroupId, nonce: number, attempt: number): LaneClient {
    this.#checkRoom(group);
    const lane = this.#make(group, LANE_WRITES, nonce, attempt, true);
    this.#kept.add(lane);
    return lane;
  }

  /** Ends the session of a thread that has exited, by resuming it and then closing it. */
  endSession(group: GroupId, nonce: number): void {
    this.end(this.#make(group, LANE_WRITES, nonce, mintId(), false));
  }

  #checkRoom(group: GroupId): void {
    if (!Number.isFinite(this.#addressSpace)) return;
    const { laneBytes, completionBytes } = this.#config;
    checkRoomForBuffers(laneBytes + this.#workers.bellsOf(group).length * completionBytes, this.#addressSpace);
  }

  #make(group: GroupId, kind: number, nonce: number, attempt: number, isKept: boolean): LaneClient {
    if (Atomics.add(this.#countWords, countOf(group), 1) >= LANES_PER_GROUP_MAX) {
      this.uncount(group);
      throw new SynodError(
        'ERR_SYNOD_FULL',
        `Shard ${group} already has the maximum of ${LANES_PER_GROUP_MAX} lanes. Close one first.`,
      );
    }
    const { laneBytes, completionBytes, payloadBytesMax } = this.#config;
    const bells = this.#workers.bellsOf(group);
    // The kept lanes are those of sessions, which come and go with their clients.
    const client = new LaneClient(
      Atomics.add(this.#countWords, 0, 1) + 1,
      group,
      createLane(laneBytes, kind, nonce, attempt, isKept),
      bells.map(() => createRing(completionBytes, isKept)),
      bells,
      kind !== LANE_WRITES,
      payloadBytesMax,
    );
    this.#seen[group] ??= Float64Array.of(this.#workers.floorOf?.(group) ?? 0);
    client.seen = this.#seen[group];
    this.#lanes.set(client.laneId, client);
    this.#workers.announce(client, isKept);
    this.#router.addLane(client);
    return client;
  }

  /** True if a lane that only makes calls faster may be opened. Other threads may need the remaining ones. */
  hasSpare(group: GroupId): boolean {
    return Atomics.load(this.#countWords, countOf(group)) < LANES_PER_GROUP_MAX / 4;
  }

  /** Decrements the group's lane count, after a lane has been removed from the workers. */
  uncount(group: GroupId): void {
    Atomics.sub(this.#countWords, countOf(group), 1);
  }

  /**
   * Returns the shared memory of this handle's open lanes to `group`, which a worker of `replica` needs when it starts.
   */
  of(replica: number, group: GroupId): LaneData[] {
    return this.#router.lanesOf(group).map((lane) => lane.dataFor(replica));
  }

  /** Closes a lane and ends the lane's session. */
  end(lane: LaneClient): void {
    if (!this.#lanes.has(lane.laneId)) return;
    this.#kept.delete(lane);
    this.#endings.add(lane);
  }

  /** Closes all lanes and ends their sessions, except for the sessions that can be resumed with a token. */
  endAll(): void {
    for (const lane of [...this.#lanes.values()]) if (!this.#kept.has(lane)) this.end(lane);
  }

  /** The number of sessions that are being ended. */
  get ending(): number {
    return this.#endings.count;
  }

  /**
   * Polls the closed lanes whose sessions are still being ended. Returns the number of replies received plus the number
   * of lanes removed.
   */
  poll(): number {
    return this.#endings.poll();
  }

  /** True if every request in a lane has been answered. */
  get isIdle(): boolean {
    return [...this.#lanes.values()].every((lane) => isLaneIdle(lane.dataFor(0).lane));
  }

  /** Takes all lanes away from the workers, without ending their sessions. */
  removeAll(): void {
    for (const lane of [...this.#lanes.values()]) this.remove(lane);
  }

  remove(lane: LaneClient): void {
    if (!this.#lanes.delete(lane.laneId)) return;
    this.#router.removeLane(lane);
    this.#kept.delete(lane);
    this.#workers.withdraw(lane.laneId, lane.shard);
    const { laneBytes, completionBytes } = this.#config;
    countShared(laneBytes + this.#workers.bellsOf(lane.shard).length * completionBytes);
  }
}
