/**
 * A node with its old shard count and without callers, which writes its state to snapshots for resharding. It has
 * started like any node, so it catches up or rejoins first, whatever state its directory was left in.
 */

import { setTimeout as delay } from 'node:timers/promises';
import { keysOfShards } from '../../api/routing.ts';
import type { NodeStatus } from '../../api/status/status.ts';
import { SynodError } from '../../base/errors.ts';
import type { Slot } from '../../base/types.ts';
import { awaitApplied, barrierOf } from '../../capture/barrier.ts';
import { listOf } from '../../coordinator/availability.ts';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import { SHARDS_AT_ONCE } from '../../coordinator/each-shard.ts';
import type { AboutCluster } from '../../coordinator/membership/description.ts';
import { SnapshotRequest } from '../../coordinator/workers/snapshot-request.ts';
import { SNAPSHOT_WATERMARK } from '../../rings/layout.ts';
import type { EarlyBuild } from './early-build.ts';

const BARRIER_MS = 2000;
const TRANSIENT = /^ERR_SYNOD_(TIMEOUT|NO_LEADER|OUTCOME_UNKNOWN)$/;

/** Says what must happen before a node with this status can capture its state (rule R2), if anything. */
export function obstacleIn({ links, isChanging, withoutVote = [], machine }: NodeStatus): string | undefined {
  const unlinked = links.filter(({ state }) => state !== 'up').map(({ node }) => node);
  if (unlinked.length > 0) return `a link to ${listOf('node', unlinked)}`;
  if (isChanging) return 'the change of members to end';
  if (withoutVote.length > 0) return `its replicas to catch up in ${listOf('shard', withoutVote)}`;
  if (machine !== undefined && (machine.isInstalled === false || machine.activeVersion < machine.version))
    return `the switch to version ${machine.version} of the machine`;
  return undefined;
}

export class SourceNode {
  readonly #coordinator: NodeCoordinator;
  /** True once the members have agreed on the snapshots. */
  isCaptured = false;
  /** For each shard, its request and the slots at which that was first and last sent. */
  readonly #requests = new Map<number, { request: SnapshotRequest; first: Slot; applied: Slot }>();
  #steps = 0;
  /** The build that needs only the shards' changes. It is undefined if snapshots are needed. */
  early: EarlyBuild | undefined;
  #changes: Promise<Slot[] | undefined> | undefined;
  #isFrozen = false;
  /** When the shards were first seen with `#appliedSlots` in all, by `performance.now()`. None has run since. */
  servedAtMs = 0;
  #appliedSlots = -1;

  constructor(coordinator: NodeCoordinator, early?: EarlyBuild) {
    this.early = early;
    this.#coordinator = coordinator;
  }

  /** True once a shard's timers are stopped, which lasts until the node is opened again. */
  get isFrozen(): boolean {
    return this.#isFrozen;
  }

  /** Returns the description with which the node answers probes. */
  describe(): AboutCluster {
    return JSON.parse(this.#coordinator.peers.members.description) as AboutCluster;
  }

  /** Makes the node answer probes with its latest report. */
  republish(): void {
    this.#coordinator.peers.members.refresh();
  }

  /** Says what must happen before the state can be captured, if anything. Throws if a shard has stopped. */
  obstacle(): string | undefined {
    const status = this.#coordinator.peers.status();
    for (const { shard } of status.shards) {
      const failure = this.#coordinator.calls.failureOf(shard);
      if (failure !== undefined) throw failure;
    }
    return obstacleIn(status);
  }

  /** Resolves with true once this node has applied every command that was acknowledged before the call. */
  async passBarrier(deadline = Number.POSITIVE_INFINITY): Promise<boolean> {
    // Changes that were requested before this barrier may lack commands.
    this.#changes = undefined;
    const keys = keysOfShards(this.#coordinator.routing());
    const port = barrierOf(this.#coordinator);
    for (let first = 0; first < keys.length; first += SHARDS_AT_ONCE) {
      const limitMs = Math.ceil(Math.min(BARRIER_MS, deadline - performance.now()));
      if (limitMs <= 0) return false;
      const some = keys.slice(first, first + SHARDS_AT_ONCE);
      const results = await Promise.allSettled(some.map((key, i) => awaitApplied(port, first + i, key, limitMs)));
      const failure = results.find((result) => result.status === 'rejected');
      if (failure === undefined) continue;
      if (failure.reason instanceof SynodError && TRANSIENT.test(failure.reason.code)) return false;
      throw failure.reason;
    }
    return true;
  }

  /** Stops the timers, and resolves within `waitMs` with the slots of the shards whose present state is captured. */
  async capture(waitMs: number): Promise<Slot[]> {
    this.#isFrozen = true;
    this.#noteService();
    if (this.early !== undefined) {
      this.#changes ??= this.early.capture();
      const slots = await Promise.race([this.#changes, delay(waitMs).then(() => 'late' as const)]);
      if (slots === 'late') return [];
      this.#changes = undefined;
      if (slots !== undefined) return slots;
      this.early = undefined;
    }
    return this.#snapshotAll(this.#coordinator.config.shards).filter((slot) => slot !== undefined);
  }

  /**
   * Requests the snapshots that are missing, and returns for each shard the slot of one that holds all that the node
   * has applied, or undefined if there is none yet. A request also stops the shard's timers, so that the members' logs
   * stop growing and their snapshots come to have the same slots.
   */
  #snapshotAll(shards: number): (Slot | undefined)[] {
    let pending = 0;
    return Array.from({ length: shards }, (_, shard) => {
      const status = this.#coordinator.calls.router.statusOf(shard, 0);
      const { applied } = status;
      const last = this.#requests.get(shard);
      if (last !== undefined && applied > 0 && status.snapshot(SNAPSHOT_WATERMARK) === applied) return applied;
      const request = last?.request ?? new SnapshotRequest(this.#coordinator, shard, { isFinal: true });
      const { failure } = request;
      if (failure !== undefined) throw failure;
      if (++pending > SHARDS_AT_ONCE || (last?.applied === applied && !request.isDue)) return undefined;
      this.#requests.set(shard, { request, first: last?.first ?? applied, applied });
      request.send();
      return undefined;
    });
  }

  /** True if the first snapshots have advanced since the last call. Later ones could be repeated without end. */
  hasAdvanced(): boolean {
    const { parts, calls } = this.#coordinator;
    const before = this.#steps;
    this.#steps = parts.publisher?.steps ?? 0;
    const isFirst = ([shard, { first }]: [number, { first: Slot }]): boolean =>
      calls.router.statusOf(shard, 0).snapshot(SNAPSHOT_WATERMARK) < first;
    return this.#steps > before && [...this.#requests].some(isFirst);
  }

  /**
   * A transfer of leadership or another snapshot would only move the shards away from the agreed slots, or keep paused
   * callers waiting.
   */
  async close(): Promise<void> {
    this.#noteService();
    await this.#coordinator.close({ keepsSlots: this.isCaptured || this.#coordinator.calls.isRetired });
    this.#noteService();
  }

  /** Returns how long the shards have been seen at their present slots. */
  idleMs(): number {
    this.#noteService();
    return Math.floor(performance.now() - this.servedAtMs);
  }

  #noteService(): void {
    const { config, calls } = this.#coordinator;
    let slots = 0;
    for (let shard = 0; shard < config.shards; shard++) slots += calls.router.statusOf(shard, 0).applied;
    if (slots !== this.#appliedSlots) [this.#appliedSlots, this.servedAtMs] = [slots, performance.now()];
  }
}
