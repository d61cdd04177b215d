/**
 * A cluster of one shard in one thread and in virtual time, of what the workers of a cluster in memory run: core, log, images, sessions, lanes. Only the
 * threads are left out, and links lose what they are told to.
 *
 *   lane ─▶ leader ─▶ links ─▶ replicas ─▶ their machines         a replica that crashed begins again from its log and its newest image
 */

import { crc32c } from '../base/crc32c.ts';
import { type Config, validateOptions } from '../config/index.ts';
import { LaneClient } from '../engine/calls/lane-client.ts';
import { Router } from '../engine/calls/router.ts';
import { volatileDirectory } from '../engine/open-cluster.ts';
import type { Topology } from '../engine/workers/topology.ts';
import { type ReplicaDirectories, WorkerDataFactory } from '../engine/workers/worker-data.ts';
import { makeReplyMemory } from '../machine/command-batch.ts';
import type { MachineFactory } from '../machine/load.ts';
import { makePortableBulk } from '../platform/memory/bulk-copy.ts';
import { AtomicsWaker, Doorbell } from '../platform/memory/doorbell.ts';
import { createLane } from '../platform/memory/lane-writer.ts';
import { LANE_WRITES, RING_DATA_BYTES, WORKER_DOORBELL_WORD } from '../platform/memory/layout.ts';
import { createRing } from '../platform/memory/ring.ts';
import { GroupDoorbell } from '../platform/memory/wakeup-bitmap.ts';
import { GroupBuilder, type WorkerClock } from '../replica/worker/group-builder.ts';
import type { GroupRunner } from '../replica/worker/group-runner.ts';
import { openHostedLog } from '../replica/worker/open-wal.ts';
import type { HostedLog, WorkerData } from '../replica/worker/protocol.ts';
import type { GroupScheduler } from '../replica/worker/scheduler.ts';
import { StartProgress } from '../replica/worker/status-reporter.ts';
import { snapshotChecksum } from '../storage/snapshot/format.ts';
import { RingTransport } from '../transport/ring-transport.ts';
import type { Failure } from './watched-machine.ts';

/** Short waits make short worlds: a leader that vanished is replaced within ten ticks. */
const TIMING = { heartbeatTicks: 1, electionTimeoutTicks: 5, electionJitterTicks: 5, leaseMs: 0 };
const LOG_BYTES = 1 << 25;
const LANE_BYTES = 1 << 19;
/** Of all replicas within one tick, at most. */
const TURNS_MAX = 64;
const LANE_ID = 1;

/** Links as the workers of a process have them, whose frames may get lost. */
class LossyTransport extends RingTransport {
  readonly #loses: () => boolean;

  constructor({ peers }: WorkerData, loses = (): boolean => false) {
    super(peers, (block) => new AtomicsWaker(block));
    this.#loses = loses;
  }

  override claim(member: number, size: number, bulk: boolean): number {
    return this.#loses() ? -1 : super.claim(member, size, bulk);
  }
}

/** What the replicas of one world run, and what their links do. */
export interface SimulatedWorld {
  seed: number;
  createMachine: MachineFactory;
  /** Whether the next frame gets lost. */
  loses?: () => boolean;
  /** Whether a replica may switch to the version of its code. The default is true. */
  maySwitch?: (replica: number) => boolean;
}

/** All that outlives the workers. It serves one world after the other: making it takes longer than most worlds. */
export class SimulatedMemory {
  readonly config: Config;
  readonly topology: Topology;
  readonly births: WorkerDataFactory;
  /** From each replica to the client. */
  readonly completions: readonly SharedArrayBuffer[];
  readonly replies = makeReplyMemory();
  readonly #forgotten = new Set<number>();

  constructor(replicas: number) {
    const memory = { durability: 'memory', memoryLogBytes: LOG_BYTES } as const;
    this.config = validateOptions({ replicas, shards: 1, workers: 1, ...memory, ...TIMING });
    const hosted = Array.from({ length: replicas }, (_, member) => member);
    this.topology = { logs: 1, workers: 1, nodeIds: hosted.map((member) => member + 1), hosted };
    const homes: ReplicaDirectories = {
      ...volatileDirectory(),
      isForgotten: (replica) => this.#forgotten.has(replica),
    };
    this.births = new WorkerDataFactory(this.config, this.topology, homes);
    this.completions = hosted.map(() => createRing(this.config.completionBytes));
  }

  /** Log and images of a replica are lost. */
  forget(replica: number): void {
    this.#forgotten.add(replica);
    for (const { volatileControl, images } of this.births.memory.workers[replica].flatMap(({ logs }) => logs))
      for (const memory of [volatileControl, ...[...images.values()].map(({ control }) => control)]) clear(memory);
  }

  /** As if nobody had used it. */
  wipe(): void {
    const { workers, status, snapshotTurn, innerLinks } = this.births.memory;
    const { hosted } = this.topology;
    for (const replica of hosted) {
      this.forget(replica);
      for (const other of hosted) if (other !== replica) innerLinks.set(replica, other, true);
      for (const { outboundBulk, outboundControl } of this.births.memory.peersOf(replica, 0))
        for (const ring of [outboundBulk, outboundControl]) empty(ring);
    }
    for (const ring of this.completions) empty(ring);
    for (const memory of [snapshotTurn, ...status.flat(), ...workers.flat().map(({ block }) => block)]) clear(memory);
    this.#forgotten.clear();
  }
}

export class SimulatedCluster {
  readonly #memory: SimulatedMemory;
  readonly #world: SimulatedWorld;
  readonly #router: Router;
  readonly #clock: WorkerClock = { ms: new Float64Array(1), read: () => {}, countsSuspend: true };
  /** Undefined while it is down. */
  readonly #hosts: (GroupScheduler | undefined)[];
  /** Lives of each replica. */
  readonly #lives: number[];
  /** Of the one client. */
  readonly lane: LaneClient;
  /** Up, but they do nothing. */
  readonly silent = new Set<number>();
  /** Why a replica of the shard stopped. */
  failure: Failure | undefined;

  constructor(memory: SimulatedMemory, world: SimulatedWorld) {
    memory.wipe();
    this.#memory = memory;
    this.#world = world;
    const { births, topology, config, completions } = memory;
    const { status, workers } = births.memory;
    this.#hosts = topology.hosted.map(() => undefined);
    this.#lives = topology.hosted.map(() => 0);
    const ends = {
      onLeader: () => {},
      onGroupError: (_group: number, _member: number, cause: Error) => {
        this.failure ??= { cause };
      },
      slot: (replica: number) => ({
        isUp: this.isUp(replica),
        epoch: this.#lives[replica],
        post: () => this.#hosts[replica]?.group(0)?.driver.replica.rest.recordActivity(),
      }),
    };
    this.#router = new Router({ status }, ends, topology);
    const doorbells = workers
      .flat()
      .map(
        ({ block }) =>
          new GroupDoorbell(
            new Int32Array(block),
            0,
            new Doorbell(block, WORKER_DOORBELL_WORD, new AtomicsWaker(block)),
          ),
      );
    const lane = createLane(LANE_BYTES, LANE_WRITES, world.seed);
    this.lane = new LaneClient(LANE_ID, 0, lane, completions, doorbells, false, config.payloadBytesMax);
    this.#router.addLane(this.lane);
    for (const replica of topology.hosted) this.start(replica);
  }

  isUp(replica: number): boolean {
    return this.#hosts[replica] !== undefined;
  }

  start(replica: number): void {
    this.#lives[replica] += 1;
    const birth = this.#memory.births.of(replica, 0, () => [this.lane.dataFor(replica)]);
    const data = {
      ...birth,
      seed: this.#world.seed,
      ownerEpoch: this.#lives[replica],
      machineSetup: { beganVersioned: true },
    } as WorkerData;
    const transport = new LossyTransport(data, this.#world.loses);
    const post = (): void => {};
    const builder = new GroupBuilder({
      data,
      transport,
      bulk: makePortableBulk(crc32c),
      clock: this.#clock,
      createMachine: this.#world.createMachine,
      tellClient: () => {},
      post,
      progress: new StartProgress(post),
      checksum: snapshotChecksum(undefined),
      addon: undefined,
      replyMemory: this.#memory.replies,
    });
    const [log] = data.logs as [HostedLog];
    this.#hosts[replica] = openHostedLog(data, log, 0, undefined, builder, transport, post).host;
  }

  /** What it has in memory for itself is gone; its log and its images are there when it starts again. */
  crash(replica: number): void {
    this.#hosts[replica] = undefined;
  }

  /** A replica that is down loses log and images, too. */
  forget(replica: number): void {
    this.#memory.forget(replica);
  }

  /** True while each replica is up and knows what it ever knew. */
  get isWhole(): boolean {
    return this.#hosts.every((host) => host !== undefined && !groupOf(host).driver.replica.state.isRejoining);
  }

  /** In both directions. */
  link(one: number, other: number, isUp: boolean): void {
    this.#memory.births.memory.innerLinks.set(one, other, isUp);
  }

  takeSnapshot(replica: number): void {
    const host = this.#hosts[replica];
    if (host !== undefined) groupOf(host).snapshots?.ask();
  }

  advanceLogTime(ms: number): void {
    for (const host of this.#hosts) if (host !== undefined) groupOf(host).advanceLogTime(ms);
  }

  /** Time passes, and whoever is neither down nor silent does what there is to do. */
  tick(): void {
    this.#clock.ms[0] += this.#memory.config.tickMs;
    const hosts = this.#hosts.filter(
      (host, replica) => host !== undefined && !this.silent.has(replica),
    ) as GroupScheduler[];
    for (const [replica, host] of this.#hosts.entries())
      if (host !== undefined) groupOf(host).agreeOnMachine(this.#world.maySwitch?.(replica) ?? true);
    for (const host of hosts) host.tick();
    for (let turn = 0; turn < TURNS_MAX; turn++) {
      this.#router.check();
      let work = 0;
      for (const host of hosts) work += host.doWork();
      if (work === 0) return;
    }
  }

  /** True once every replica has applied all that any of them knows to be chosen. */
  get isSettled(): boolean {
    const drivers = this.#hosts.map((host) => host && groupOf(host).driver);
    const chosen = Math.max(...drivers.map((driver) => driver?.replica.commitWatermark ?? 0));
    const hasSwitched = drivers.every(
      (driver) => driver?.applier.version.active === driver?.applier.version.code.version,
    );
    return this.isWhole && hasSwitched && drivers.every((driver) => driver?.appliedWatermark === chosen);
  }
}

const clear = (memory: SharedArrayBuffer): void => void new Uint8Array(memory).fill(0);
/** What stands in a ring counts between its head and tail alone. */
const empty = (ring: SharedArrayBuffer): void => void new Uint8Array(ring, 0, RING_DATA_BYTES).fill(0);
const groupOf = (host: GroupScheduler): GroupRunner => host.group(0) as GroupRunner;
