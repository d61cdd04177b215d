/**
 * Builds and loads a node's new shards while its old ones serve, so that only their changes move in the pause.
 *
 *   track changes ─▶ snapshots ─▶ check, write, load ─▶ ready ┊ { catch up } ┊ capture ─▶ finish ┊ discard
 *
 * Tracking begins before the snapshots and reports present values, so any later snapshot will do as the base. A node
 * that has to build in the pause only checks here that the new shards will fit.
 */

import { rmSync } from 'node:fs';
import { assert } from '../../base/assert.ts';
import type { Slot } from '../../base/types.ts';
import type { NodeCoordinator } from '../../coordinator/coordinator.ts';
import { inEachShard } from '../../coordinator/each-shard.ts';
import { SnapshotRequest } from '../../coordinator/workers/snapshot-request.ts';
import { workersAsked } from '../../coordinator/workers/topology.ts';
import { KvHashTable } from '../../machine/kv/hash-table.ts';
import { freeAddressSpace } from '../../platform/address-space.ts';
import { countShared } from '../../platform/memory/gc-pressure.ts';
import type { PreloadedStore } from '../../replica/apply/preloaded-store.ts';
import type { TrackedShard, TrackingRequest } from '../../replica/apply/shard-changes.ts';
import { mintId } from '../../storage/datadir/files.ts';
import { stageOf } from '../../storage/datadir/generation-switch.ts';
import { aborted, runOnBuilder } from '../build/builder-thread.ts';
import type { BuildProgress, GenerationTask, Sequel } from '../build/generation-writer.ts';
import { type ImageOwner, loadImageOwner } from '../build/keyed-machine.ts';
import { type GenerationBuild, storeLimit } from '../build/next-generation.ts';
import { freeMemory } from '../build/repartition.ts';
import type { Clocks } from '../build/time-shift.ts';
import type { ReshardProgress } from '../progress.ts';
import type { DurableConfig } from './node-layout.ts';

/** The builder's copy of the old records with its indexes, as a multiple of the store's size. */
const BUILDER_FACTOR = 1.5;
const TRACKED_BYTES_MIN = 8 << 20;
/** The builder keeps this multiple of each round's changes, and this much more for each old and new shard. */
const ROUND_COST = { factor: 3, shardBytes: 1024 };
/** The clocks travel in the answers to probes. */
const CLOCKS_MAX = 256;

/** The result is undefined for a shard whose worker is down. */
function askAll(coordinator: NodeCoordinator, request: TrackingRequest): Promise<(TrackedShard | undefined)[]> {
  return Promise.all(
    Array.from({ length: coordinator.config.shards }, (_, shard) => coordinator.track(shard, request)),
  );
}

/** Reads the clocks from which the members plan the shifts of stored times (time-shift.ts). */
export async function readClocks(coordinator: NodeCoordinator): Promise<number[] | undefined> {
  if (coordinator.config.shards > CLOCKS_MAX) return undefined;
  const shards = await askAll(coordinator, {});
  return shards.every((shard) => shard !== undefined) ? shards.map(({ logTimeMs }) => logTimeMs) : undefined;
}

/** `roomBytes` is what the old shards and the builder leave for loading the new shards. */
function measureMemory(
  coordinator: NodeCoordinator,
  config: DurableConfig,
): Record<'storeBytesMax' | 'usedBytes' | 'roomBytes', number> {
  const storeBytesMax = storeLimit(config, 1, { shards: config.shards, logs: workersAsked(config) });
  const { memory } = coordinator.peers.status();
  // New shards that are loaded in advance have no pager, so they need memory for the cold records too.
  const usedBytes = (memory?.usedBytes ?? 0) + (memory?.coldBytes ?? 0);
  const freeBytes = Math.min(storeBytesMax - usedBytes, freeMemory(), freeAddressSpace());
  return { storeBytesMax, usedBytes, roomBytes: freeBytes - BUILDER_FACTOR * usedBytes };
}

/** Says why a node must build inside the pause, if it must. `owner` is undefined if the shard count stays. */
export function whyInPause(
  coordinator: NodeCoordinator,
  config: DurableConfig,
  owner: ImageOwner | undefined,
): string | undefined {
  if (owner === undefined) return 'only the number of workers changes';
  if (owner.kind === 'user') return 'the machine keeps its state outside the store';
  const { usedBytes, roomBytes } = measureMemory(coordinator, config);
  return roomBytes < usedBytes ? 'there is no memory for a second copy of the state' : undefined;
}

export class EarlyBuild {
  /** Resolves once the node may pause. After a refusal, it rejects and nothing is left of the build. */
  readonly ready: Promise<void>;
  /** Why this node must build inside the pause, if it must. */
  inPause: string | undefined;
  /** The loaded stores of the new shards, by shard. Each is removed when a worker gets it. */
  readonly stores = new Map<number, PreloadedStore>();
  detail = 'taking snapshots of the old shards';
  readonly #coordinator: NodeCoordinator;
  readonly #config: DurableConfig;
  /** Names the staging directory until the attempt has a name. */
  readonly #draftId = mintId();
  readonly #ending = new AbortController();
  #thread: Promise<number> | undefined;
  #send: (sequel: Sequel) => void = () => {};
  #onWaiting: () => void = () => {};
  /** The latest round of catching up. */
  #round: Promise<number> | undefined;
  /** The memory for the changed keys of one shard, and what is left for further rounds. */
  #trackedBytes = 0;
  #roundBytes = 0;
  #onChecksum: (checksum: number) => void = () => {};
  #progress: ReshardProgress | undefined;
  #captured: TrackedShard[] = [];
  #discarded: Promise<void> | undefined;

  /** `config` has the new settings. */
  constructor(coordinator: NodeCoordinator, config: DurableConfig, clocks: Clocks | undefined) {
    this.#coordinator = coordinator;
    this.#config = config;
    this.ready = this.#build(clocks).catch(async (error: unknown) => {
      await this.discard();
      throw error;
    });
    this.ready.catch(() => {});
  }

  /** The members' epoch in each captured shard. */
  get epochs(): number[] {
    return this.#captured.map(({ members }) => members?.epoch ?? 1);
  }

  async #build(clocks: Clocks | undefined): Promise<void> {
    const [coordinator, config] = [this.#coordinator, this.#config];
    const { shards: from, byTag: routesByTag } = coordinator.routing();
    const code = coordinator.parts.machine?.setup.code;
    const owner =
      from === config.shards ? undefined : await loadImageOwner(config.machine, config.machineOptions, code);
    this.inPause = whyInPause(coordinator, config, owner);
    if (owner === undefined) return;
    const next = { clusterId: this.#draftId, shards: config.shards, logs: workersAsked(config) };
    const { storeBytesMax, usedBytes, roomBytes } = measureMemory(coordinator, config);
    const isEarly = this.inPause === undefined;
    // The state fits even if all of it is copied to every new shard.
    if (!isEarly && usedBytes * config.shards <= storeBytesMax) return;
    this.#checkEnded();
    this.#trackedBytes = Math.max(TRACKED_BYTES_MIN, usedBytes / from);
    this.#roundBytes = Math.min(roomBytes - usedBytes, 2 * ROUND_COST.factor * Math.max(TRACKED_BYTES_MIN, usedBytes));
    const tracked = await askAll(coordinator, isEarly ? { bytesMax: this.#trackedBytes } : {});
    const slots = tracked.map((shard) => Math.max(1, shard?.applied ?? 0));
    await this.#takeSnapshots(slots);
    await this.#startThread({
      dataDir: config.directory,
      old: { shards: from, logs: coordinator.topology.logs, routesByTag, replicas: 1 },
      snapshots: slots.map((slot, group) => [config.directory, coordinator.parts.clusterId, group, slot]),
      purpose: isEarly ? 'base' : 'check',
      ...{
        next,
        owner,
        clocks,
        storeBytesMax,
        coldBytesMax: config.coldBytesMax,
        roomBytes,
        timeZone: undefined,
        native: config.native,
        isCompared: true,
      },
    });
    this.detail = isEarly ? 'the new shards are built' : 'the new shards will fit';
  }

  #checkEnded(): void {
    if (this.#ending.signal.aborted) throw aborted(this.#ending.signal);
  }

  /** Resolves once each shard has a snapshot at its slot or later. */
  async #takeSnapshots(slots: readonly Slot[]): Promise<void> {
    let done = 0;
    await inEachShard(slots.length, async (shard) => {
      const request = new SnapshotRequest(this.#coordinator, shard);
      await request.wait(() => {
        this.#checkEnded();
        return request.replicaAt(slots[shard]);
      });
      this.detail = `taking snapshots of the old shards (${++done} of ${slots.length} done)`;
    });
  }

  /** Resolves once the builder waits for the changes, or has finished its check. */
  #startThread(task: GenerationTask): Promise<unknown> {
    const onProgress = ({ step, done, isWaiting, loaded }: BuildProgress): void => {
      const [text, total] =
        step === 'read' ? ['reading the old', task.old.shards] : ['writing the new', task.next.shards];
      this.detail = `${text} shards (${done} of ${total} done)`;
      this.#progress?.advance(step, done);
      if (loaded !== undefined) this.stores.set(loaded.group, loaded);
      if (isWaiting === true) this.#onWaiting();
    };
    this.#thread = runOnBuilder('build', task, {
      config: this.#config,
      onProgress,
      signal: this.#ending.signal,
      onStart: (send) => {
        this.#send = send;
      },
      onResult: (checksum: number) => this.#onChecksum(checksum),
    });
    return this.#builderIdle();
  }

  #builderIdle(): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#onWaiting = () => resolve(undefined);
      this.#thread?.then(resolve, reject);
    });
  }

  /**
   * Moves what has changed so far, so that the pause need not, and resolves with its size in bytes. It does nothing once
   * the rounds have used up their memory. Calls must neither overlap nor follow `capture`.
   */
  catchUp(): Promise<number> {
    this.#round = this.#moveChanges();
    return this.#round;
  }

  async #moveChanges(): Promise<number> {
    if (this.inPause !== undefined || this.#roundBytes <= 0) return 0;
    const shards = await askAll(this.#coordinator, { bytesMax: this.#trackedBytes, wantsChanges: true });
    const records = shards.flatMap((shard) => (shard?.changes === undefined ? [] : [shard.changes.records]));
    if (records.length < shards.length) return this.#fallBack().then(() => 0);
    const bytes = records.reduce((sum, { length }) => sum + length, 0);
    this.#roundBytes -= ROUND_COST.factor * bytes + ROUND_COST.shardBytes * (shards.length + this.#config.shards);
    this.#send(records);
    await this.#builderIdle();
    return bytes;
  }

  #fallBack(): Promise<void> {
    this.inPause = 'too many keys have changed since the build, or a shard was loaded again';
    return this.discard();
  }

  /**
   * Stops the timers, collects the changes, and resolves with the slot that each shard has reached. It may be repeated.
   * Resolves with undefined if the shards must be built from new snapshots.
   */
  async capture(): Promise<Slot[] | undefined> {
    // reason: if the builder has failed, `finish` rejects.
    await this.#round?.catch(() => {});
    if (this.inPause !== undefined) return undefined;
    const coordinator = this.#coordinator;
    const shards = await Promise.all(
      Array.from({ length: coordinator.config.shards }, (_, shard) => {
        const last: TrackedShard | undefined = this.#captured[shard];
        const isCurrent = last?.applied === coordinator.calls.router.statusOf(shard, 0).applied;
        return isCurrent ? last : coordinator.track(shard, { isFinal: true, wantsChanges: true });
      }),
    );
    if (shards.every((shard): shard is TrackedShard => shard?.changes !== undefined)) {
      this.#captured = shards;
      return shards.map(({ applied }) => applied);
    }
    await this.#fallBack();
    return undefined;
  }

  /** Completes the build with the last capture, like `buildGeneration`. After a success, the thread may still be exiting. */
  async finish({
    next,
    clocks,
    progress,
    signal,
  }: Pick<GenerationBuild, 'next' | 'clocks' | 'progress' | 'signal'>): Promise<number> {
    const shards = this.#captured;
    assert(this.#thread !== undefined && shards.length > 0, 'a build must be captured before it is finished');
    const { clusterId } = next;
    this.#progress = progress;
    progress.begin('read');
    const abort = (): void => this.#ending.abort(signal?.reason);
    if (signal?.aborted === true) abort();
    signal?.addEventListener('abort', abort);
    this.#send({ clusterId, shards, clocks });
    try {
      return await new Promise<number>((resolve, reject) => {
        this.#onChecksum = resolve;
        this.#thread?.catch(reject);
      });
    } finally {
      signal?.removeEventListener('abort', abort);
    }
  }

  /** Frees all but the files of a finished build. After a switch, call it once the new workers have started. */
  discard(): Promise<void> {
    this.#discarded ??= this.#release();
    return this.#discarded;
  }

  async #release(): Promise<void> {
    this.#ending.abort();
    this.#captured = [];
    void askAll(this.#coordinator, { bytesMax: 0 });
    await this.#thread?.catch(() => {});
    const stage = stageOf(this.#config.directory, this.#draftId);
    for (const { parts } of this.stores.values()) {
      const unused = new KvHashTable(true, parts);
      unused.discard();
      countShared(unused.heldBytes);
    }
    this.stores.clear();
    try {
      rmSync(stage, { recursive: true, force: true });
    } catch {
      // reason: the next attempt or start deletes what is left.
    }
  }
}
