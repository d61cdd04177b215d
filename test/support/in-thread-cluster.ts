/**
 * Runs all replicas of a group in one thread, with the production scheduler, driver, log writer and rings, but without
 * worker threads or disks. `turn()` runs one event loop iteration of every replica.
 */

import type { StateMachine } from '../../src/api/state-machine.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import { LOG_SEGMENT_BYTES } from '../../src/base/limits.ts';
import { Prng } from '../../src/base/prng.ts';
import { type BulkCopy, equalBytes } from '../../src/platform/memory/bulk-copy.ts';
import { makeVolatileControl } from '../../src/platform/memory/volatile-memory.ts';
import type { SessionTable } from '../../src/replica/apply/session-table.ts';
import type { GroupDriver } from '../../src/replica/group/driver.ts';
import type { GroupObserver } from '../../src/replica/group/ports.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import { GroupScheduler } from '../../src/replica/worker/scheduler.ts';
import { AtomicsWaker } from '../../src/rings/doorbell.ts';
import { createLane, LaneWriter } from '../../src/rings/lane-writer.ts';
import { LANE_READS, LANE_WRITES, WORKER_WORDS } from '../../src/rings/layout.ts';
import { createRing, RingConsumer } from '../../src/rings/ring.ts';
import { MemoryChunks } from '../../src/storage/wal/memory-chunks.ts';
import { MemoryWal } from '../../src/storage/wal/memory-wal.ts';
import type { Wal, WalDevice } from '../../src/storage/wal/wal.ts';
import { RingTransport } from '../../src/transport/ring-transport.ts';
import { groupData, ReplicaAssembly } from './replica-assembly.ts';

/** The serial that a client puts in the route of its lane (its request queue) to address the worker of its own node. */
export const NODE_SERIAL = 1;

export const TIMING = {
  heartbeatTicks: 5,
  electionTimeoutTicks: 40,
  electionJitterTicks: 30,
  retryTicks: 10,
  windowSlotsMax: 64,
  quiesceTicks: 100,
};

export const portableBulk: BulkCopy = {
  isNative: false,
  copy(source, from, target, to, size) {
    target.set(source.subarray(from, from + size), to);
  },
  crc32c: (bytes, offset, size) => crc32c(bytes, offset, size, 0),
  equal: equalBytes,
};

export const volatileDevice: WalDevice = {
  name: 'memory',
  durable: false,
  submit: () => true,
  durableCount: () => 0,
  error: () => 0,
  read: () => {},
  openSegment: () => {},
  openAhead: () => true,
  retireSegment: () => {},
  close: () => {},
};

function makeVolatileLog(_member: number): Wal {
  const chunks = Array.from({ length: 8 }, () => new SharedArrayBuffer(LOG_SEGMENT_BYTES));
  return new MemoryWal(volatileDevice, new MemoryChunks(chunks, makeVolatileControl(chunks.length)));
}

export interface Member {
  host: GroupScheduler;
  transport: RingTransport;
  driver: GroupDriver;
  sessions: SessionTable;
  machine: StateMachine;
  role: number;
  errors: unknown[];
}

export class InThreadCluster {
  readonly members: Member[] = [];
  readonly clockMs = new Float64Array(1);
  readonly #links = new Map<string, SharedArrayBuffer>();
  readonly #blocks: SharedArrayBuffer[] = [];
  readonly #count: number;

  readonly #asNodes: boolean;
  readonly #makeLog: (member: number) => Wal;
  readonly #founders: number;

  /**
   * With `asNodes`, each member is a separate node that forwards the requests of its own clients to the leader. The
   * first `founders` replicas are the initial members.
   */
  constructor(
    count: number,
    makeMachine: () => StateMachine,
    seed = 1,
    asNodes = false,
    makeLog = makeVolatileLog,
    founders = count,
  ) {
    this.#founders = founders;
    this.#count = count;
    this.#asNodes = asNodes;
    this.#makeLog = makeLog;
    const prng = new Prng(seed);
    for (let m = 0; m < count; m++) this.#blocks.push(new SharedArrayBuffer(WORKER_WORDS * 4));
    for (let m = 0; m < count; m++) this.members.push(this.#makeMember(m, makeMachine(), prng));
  }

  #ring(name: string, capacity: number): SharedArrayBuffer {
    const known = this.#links.get(name);
    if (known !== undefined) return known;
    const ring = createRing(capacity);
    this.#links.set(name, ring);
    return ring;
  }

  #makeMember(m: number, machine: StateMachine, prng: Prng): Member {
    const links = [];
    for (let p = 0; p < this.#count; p++) {
      if (p === m) continue;
      links.push({
        memberIndex: p,
        outboundBulk: this.#ring(`${m}>${p}b`, 1 << 22),
        outboundControl: this.#ring(`${m}>${p}c`, 1 << 18),
        inboundBulk: this.#ring(`${p}>${m}b`, 1 << 22),
        inboundControl: this.#ring(`${p}>${m}c`, 1 << 18),
        peerBlock: this.#blocks[p] as SharedArrayBuffer,
      });
    }
    const transport = new RingTransport(links, (block) => new AtomicsWaker(block));
    const log = this.#makeLog(m);
    const member = { machine, role: 1, errors: [] as unknown[] } as unknown as Member;
    const observer: GroupObserver = {
      onRole: (role) => {
        member.role = role;
      },
      onCommit: () => {},
      onApplied: () => {},
      onDigest: (other, slot, isEqual) => {
        if (!isEqual) member.errors.push(`member ${other} deviates below slot ${slot}`);
      },
    };
    const memberNodeIds = m < this.#founders ? Array.from({ length: this.#founders }, (_, i) => i + 1) : [];
    const assembly = new ReplicaAssembly({
      nodeId: m + 1,
      worker: {
        ...{ memberIndex: m, laneReplica: m, memberNodeIds, memberCount: this.#count },
        ...{ forwards: this.#asNodes, ownerEpoch: NODE_SERIAL },
      },
      tuning: { leaseMs: 0, batchBytesTarget: 1 << 16, payloadBytesMax: 1 << 16 },
      groups: [groupData(0, m === 0 ? 0 : -1)],
      transport,
      clock: { ms: this.clockMs, read: () => {}, countsSuspend: true },
      createMachine: () => machine,
      timing: TIMING,
      prngOf: () => prng.fork(`member ${m}`),
      observerOf: () => observer,
    });
    const group = assembly.start(0, log);
    member.driver = group.driver;
    member.transport = transport;
    member.sessions = assembly.sessionsOf(0);
    member.host = new GroupScheduler(log, transport, [group], (_group, error) => member.errors.push(error));
    return member;
  }

  /** Creates the write lane (request queue) of a client at node `m`, and routes it to that node. */
  laneAt(m: number, nonce = 7): TestLane & { server: LaneServer } {
    const lane = createLane(1 << 16, LANE_WRITES, nonce);
    const ring = createRing(1 << 16);
    const server = new LaneServer(nonce, lane, ring, true);
    (this.members[m] as Member).host.groups[0]?.addLane(server);
    const writer = new LaneWriter(lane);
    writer.route(m, NODE_SERIAL);
    return { writer, rings: [new RingConsumer(ring)], server };
  }

  /** Runs one event loop iteration of every member that is not in `down`. Returns the amount of work done. */
  turn(down: ReadonlySet<number> = new Set()): number {
    let work = 0;
    for (let m = 0; m < this.#count; m++) if (!down.has(m)) work += (this.members[m] as Member).host.doWork();
    return work;
  }

  /** Advances time by `ticks` ticks. After each tick, the members run until they are idle. */
  ticks(ticks: number, down: ReadonlySet<number> = new Set()): void {
    for (let t = 0; t < ticks; t++) {
      this.clockMs[0] = this.clockMs[0] + 10;
      for (let m = 0; m < this.#count; m++) if (!down.has(m)) (this.members[m] as Member).host.tick();
      this.settle(down);
    }
  }

  settle(down: ReadonlySet<number> = new Set()): void {
    for (let i = 0; i < 1000 && this.turn(down) > 0; i++);
  }

  /** The only leader among the members not in `down`, or -1. */
  leader(down: ReadonlySet<number> = new Set()): number {
    const leaders = this.members
      .map((member, m) => (member.driver.replica.isLeader && !down.has(m) ? m : -1))
      .filter((m) => m >= 0);
    return leaders.length === 1 ? leaders[0] : -1;
  }

  /** Creates a lane (a client's request queue) that every member can read, with one completion ring per member. */
  lane(kind: 'writes' | 'reads', nonce = 7): TestLane {
    const lane = createLane(1 << 16, kind === 'writes' ? LANE_WRITES : LANE_READS, nonce);
    const rings = this.members.map((member) => {
      const ring = createRing(1 << 16);
      member.host.groups[0]?.addLane(new LaneServer(nonce, lane, ring));
      return new RingConsumer(ring);
    });
    return { writer: new LaneWriter(lane), rings };
  }
}

export interface TestLane {
  writer: LaneWriter;
  rings: RingConsumer[];
}
