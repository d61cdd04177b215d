/**
 * Allocates all memory that the engine's threads share. The application thread owns this memory, so that it survives
 * the crash of any worker (rule S22).
 *
 *   per process                   client doorbell, snapshot permit; block and link status of the transport worker
 *   per worker (replica, index)   worker block; per hosted log: chunks, volatile control, snapshot images
 *   per (replica, group)          status block
 *   per worker index and ordered pair of members, at least one of them local: a bulk ring and a control ring
 */

import { assert } from '../../base/assert.ts';
import { LOG_SEGMENT_BYTES, PEER_CONTROL_RING_BYTES, PEER_RING_BYTES } from '../../base/limits.ts';
import type { MemberIndex } from '../../base/types.ts';
import { type CommonConfig, type MemoryPlan, planMemory } from '../../config/index.ts';
import { alignedMemory } from '../../platform/memory/aligned-memory.ts';
import { makeRoomForBuffers } from '../../platform/memory/gc-pressure.ts';
import { type ImageMemory, makeImageMemory, makeVolatileControl } from '../../platform/memory/volatile-memory.ts';
import { DOORBELL_WORDS, logEndIndexOf, SNAPSHOT_TURN_BYTES, WORKER_WORDS, workerWords } from '../../rings/layout.ts';
import { MemoryGauge } from '../../rings/memory-gauge.ts';
import { createRing } from '../../rings/ring.ts';
import { createStatusBlock } from '../../rings/status-block.ts';
import type { TransportLink } from '../../transport/link/worker-protocol.ts';
import { createLinkStatus } from '../../transport/link-status.ts';
import type { PeerLinkData } from '../../transport/transport.ts';
import { LocalLinks } from './local-links.ts';
import { groupsOfLog, logsOfWorker, type Topology } from './topology.ts';

export interface WorkerMemory {
  block: SharedArrayBuffer;
  logs: LogMemory[];
}

/** The shared memory that belongs to one WAL. */
export interface LogMemory {
  logNumber: number;
  chunks: SharedArrayBuffer[];
  volatileControl: SharedArrayBuffer;
  /**
   * The shared memory that holds each group's snapshots, by group id. The map is empty unless durability is 'memory'.
   */
  images: ReadonlyMap<number, ImageMemory>;
}

/** The bulk and control ring buffers that carry messages from one worker to another. */
interface PairRings {
  bulk: SharedArrayBuffer;
  control: SharedArrayBuffer;
}

export class SharedMemory {
  readonly clientDoorbell = new SharedArrayBuffer(DOORBELL_WORDS * 4);
  readonly snapshotTurn = new SharedArrayBuffer(SNAPSHOT_TURN_BYTES);
  readonly transportBlock = new SharedArrayBuffer(WORKER_WORDS * 4);
  readonly linkStatus = createLinkStatus();
  /** The links between local replicas. They are up unless fault injection cuts one. */
  readonly innerLinks: LocalLinks;
  /** The shared memory of each worker, indexed by replica and then by worker. */
  readonly workers: readonly WorkerMemory[][];
  /** The shared-memory status that each local replica reports for each group, indexed by replica and then by group. */
  readonly status: readonly SharedArrayBuffer[][];
  readonly plan: MemoryPlan;
  readonly #topology: Topology;
  /**
   * The ring buffers that carry messages between members, keyed by worker index, sending member and receiving member.
   */
  readonly #pairs = new Map<string, PairRings>();

  constructor(config: CommonConfig, topology: Topology) {
    this.#topology = topology;
    this.innerLinks = new LocalLinks(topology.hosted);
    this.plan = planMemory(config, { ...topology, replicas: topology.hosted.length });
    const gauge = new MemoryGauge(this.clientDoorbell);
    gauge.setBudget(this.plan.budgetBytes, this.plan.shardBytes);
    gauge.setLimit(this.plan.stateBytes);
    this.workers = topology.hosted.map(() => makeWorkers(config, topology, this.plan));
    const hasMarks = 'readGrants' in config && config.readGrants === true;
    this.status = topology.hosted.map(() => Array.from({ length: config.shards }, () => createStatusBlock(hasMarks)));
  }

  /** Returns the shared memory that holds a group's snapshots if durability is 'memory'. */
  imagesOf(replica: number, group: number): ImageMemory {
    const logs = this.workers[replica].flatMap((worker) => worker.logs);
    const images = logs.map((log) => log.images.get(group)).find((found) => found !== undefined);
    assert(images !== undefined, 'every group of an in-memory log must have memory for snapshots');
    return images as ImageMemory;
  }

  /**
   * Returns the position at which each WAL ended when its worker stopped, indexed by replica and then by WAL number.
   * The position is 0 if the WAL was not closed cleanly.
   */
  logEnds(): number[][] {
    return this.workers.map((workers) => {
      const ends: number[] = [];
      for (const { block, logs } of workers) {
        const numbers = new Float64Array(block);
        for (const [index, { logNumber }] of logs.entries()) ends[logNumber] = numbers[logEndIndexOf(index)];
      }
      return ends;
    });
  }

  /**
   * Returns a worker's links to the other members. A link to a local replica leads to that replica's worker with the
   * same index, and a link to a remote member leads to the transport worker.
   */
  peersOf(replica: number, worker: number): PeerLinkData[] {
    return this.#linksOf(replica, worker).map((link) => this.#peer(replica, worker, link));
  }

  /**
   * Returns both ends of the ring buffers through which a group worker reaches a remote member: `peer` is for the group
   * worker, and `transport` is for the transport worker.
   */
  linkTo(memberIndex: MemberIndex, worker: number): { peer: PeerLinkData; transport: TransportLink } {
    const transport = this.#link(worker, this.#topology.hosted[0], memberIndex);
    return { peer: this.#peer(0, worker, transport), transport };
  }

  #peer(replica: number, worker: number, link: TransportLink): PeerLinkData {
    const peer = this.#topology.hosted.indexOf(link.memberIndex);
    if (peer >= 0) {
      const { block } = this.workers[peer][worker] as WorkerMemory;
      return { ...link, peerBlock: block, linkStatus: this.innerLinks.statusOf(replica) };
    }
    return { ...link, peerBlock: this.transportBlock, wakeKind: 'eventLoop', linkStatus: this.linkStatus };
  }

  /**
   * Returns the transport worker's ends of a worker's links to remote members. Inbound and outbound are named from the
   * group worker's point of view.
   */
  transportLinksOf(replica: number, worker: number): TransportLink[] {
    return this.#linksOf(replica, worker).filter(({ memberIndex }) => !this.#topology.hosted.includes(memberIndex));
  }

  #linksOf(replica: number, worker: number): TransportLink[] {
    const { nodeIds, hosted } = this.#topology;
    const self = hosted[replica];
    return nodeIds.flatMap((id, member) => (id === 0 || member === self ? [] : [this.#link(worker, self, member)]));
  }

  #link(worker: number, self: MemberIndex, memberIndex: MemberIndex): TransportLink {
    const outbound = this.#rings(worker, self, memberIndex);
    const inbound = this.#rings(worker, memberIndex, self);
    return {
      memberIndex,
      outboundBulk: outbound.bulk,
      outboundControl: outbound.control,
      inboundBulk: inbound.bulk,
      inboundControl: inbound.control,
    };
  }

  #rings(worker: number, from: number, to: number): PairRings {
    const name = `${worker} ${from} ${to}`;
    const rings = this.#pairs.get(name) ?? {
      bulk: createRing(PEER_RING_BYTES),
      control: createRing(PEER_CONTROL_RING_BYTES),
    };
    this.#pairs.set(name, rings);
    return rings;
  }
}

/** Allocates the memory of all workers of a replica. */
function makeWorkers(config: CommonConfig, { logs, workers }: Topology, { logChunks }: MemoryPlan): WorkerMemory[] {
  return Array.from({ length: workers }, (_, worker) => {
    const numbers = logsOfWorker(worker, logs, workers);
    return {
      block: new SharedArrayBuffer(workerWords(numbers.length) * 4),
      logs: numbers.map((logNumber) => makeLogMemory(config, logNumber, logs, logChunks)),
    };
  });
}

function makeLogMemory(config: CommonConfig, logNumber: number, logs: number, cachedChunks: number): LogMemory {
  const volatileChunks = Math.max(2, Math.floor(config.memoryLogBytes / LOG_SEGMENT_BYTES));
  const isVolatile = config.durability === 'memory';
  const chunks = isVolatile ? volatileChunks : cachedChunks;
  const imaged = isVolatile ? groupsOfLog(logNumber, logs, config.shards) : [];
  makeRoomForBuffers(chunks * LOG_SEGMENT_BYTES);
  return {
    logNumber,
    chunks: Array.from({ length: chunks }, () => alignedMemory(LOG_SEGMENT_BYTES)),
    volatileControl: makeVolatileControl(chunks),
    images: new Map(imaged.map((group) => [group, makeImageMemory(config.shards)])),
  };
}
