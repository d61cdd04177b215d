/** The only replica of some shards, whose machine's calls take virtual time, with callers on the same thread. */

import type { Command, Reply, StateMachine } from '../../src/api/state-machine.ts';
import { LOG_SEGMENT_BYTES, TICK_MS } from '../../src/base/limits.ts';
import { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import { Proposals } from '../../src/coordinator/calls/proposals.ts';
import { makeVolatileControl } from '../../src/platform/memory/volatile-memory.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import { GroupScheduler } from '../../src/replica/worker/scheduler.ts';
import { AtomicsWaker } from '../../src/rings/doorbell.ts';
import { createLane } from '../../src/rings/lane-writer.ts';
import { LANE_READS, LANE_WRITES } from '../../src/rings/layout.ts';
import { createRing } from '../../src/rings/ring.ts';
import { MemoryChunks } from '../../src/storage/wal/memory-chunks.ts';
import { MemoryWal } from '../../src/storage/wal/memory-wal.ts';
import { RingTransport } from '../../src/transport/ring-transport.ts';
import { TIMING, volatileDevice } from './in-thread-cluster.ts';
import { groupData, ReplicaAssembly } from './replica-assembly.ts';

/** A command or query that has an id, takes `ms`, and is answered with `replyBytes` bytes. */
export const call = (id: number, ms: number, replyBytes = 4): Uint8Array =>
  new Uint8Array(Float64Array.of(id, ms, replyBytes).buffer);

/** Both a command and a query answer with the number of commands applied. */
class CostlyMachine implements StateMachine {
  readonly applied: number[] = [];
  readonly queried: number[] = [];
  readonly #clockMs: Float64Array;

  constructor(clockMs: Float64Array) {
    this.#clockMs = clockMs;
  }

  #run(ids: number[], { bytes, offset }: Command, reply: Reply): void {
    const [id, ms, replyBytes] = new Float64Array(bytes.slice(offset, offset + 24).buffer);
    ids.push(id);
    this.#clockMs[0] += ms;
    reply.words[reply.offset >> 2] = this.applied.length;
    reply.length = replyBytes;
  }

  apply(command: Command, reply: Reply): void {
    this.#run(this.applied, command, reply);
  }

  query(query: Command, reply: Reply): void {
    this.#run(this.queried, query, reply);
  }

  snapshot(): Iterable<Uint8Array> {
    return [];
  }

  restore(): void {}
}

export class CostlyWorker implements Disposable {
  readonly clockMs = new Float64Array(1);
  readonly machines: CostlyMachine[];
  readonly host: GroupScheduler;
  /** The longest iteration so far. */
  longestMs = 0;
  #tickedMs = 0;
  readonly #callers: Proposals[] = [];

  constructor(shards = 1) {
    const chunks = Array.from({ length: 2 }, () => new SharedArrayBuffer(LOG_SEGMENT_BYTES));
    const log = new MemoryWal(volatileDevice, new MemoryChunks(chunks, makeVolatileControl(chunks.length)));
    const transport = new RingTransport([], (block) => new AtomicsWaker(block));
    this.machines = Array.from({ length: shards }, () => new CostlyMachine(this.clockMs));
    const assembly = new ReplicaAssembly({
      nodeId: 1,
      worker: { memberIndex: 0, laneReplica: 0, memberNodeIds: [1], memberCount: 1, forwards: false, ownerEpoch: 1 },
      tuning: { leaseMs: 0, batchBytesTarget: 1 << 16, payloadBytesMax: 1 << 16 },
      groups: this.machines.map((_, shard) => groupData(shard, 0)),
      transport,
      clock: { ms: this.clockMs, read: () => {}, countsSuspend: true },
      createMachine: (shard) => this.machines[shard],
      timing: TIMING,
      hasCosts: true,
    });
    const groups = this.machines.map((_, shard) => assembly.start(shard, log));
    this.host = new GroupScheduler(log, transport, groups, (_group, error) => {
      throw error;
    });
    while (!groups.every(({ driver }) => driver.replica.isLeader)) {
      this.host.tick();
      this.host.doWork();
    }
    performance.now = () => this.clockMs[0];
  }

  /** Returns a new caller of `shard`, once its lane is open. */
  async caller({ shard = 0, isReads = false, timeoutMs = 0, queueMax = 100_000 } = {}): Promise<Proposals> {
    const id = this.#callers.length + 1;
    const [lane, ring] = [createLane(1 << 20, isReads ? LANE_READS : LANE_WRITES, id), createRing(1 << 22)];
    const client = new LaneClient(id, shard, lane, [ring], [{ ring: () => {} }], isReads, 1 << 16);
    const group = this.host.groups[shard];
    group.addLane(new LaneServer(id, lane, ring));
    client.route(0, group.driver.replica.state.leadershipSerial);
    const caller = new Proposals(client, timeoutMs, queueMax);
    this.#callers.push(caller);
    await this.until(() => client.isOpen);
    return caller;
  }

  /** Runs one iteration of the worker, which takes at least a millisecond, and lets the callers react. */
  async turn(): Promise<void> {
    await new Promise(process.nextTick);
    const beganMs = this.clockMs[0];
    this.host.doWork();
    this.longestMs = Math.max(this.longestMs, this.clockMs[0] - beganMs);
    this.clockMs[0] = Math.max(this.clockMs[0], beganMs + 1);
    for (; this.#tickedMs + TICK_MS <= this.clockMs[0]; this.#tickedMs += TICK_MS) this.host.tick();
    for (const caller of this.#callers) caller.poll();
    await new Promise(process.nextTick);
  }

  async until(isDone: () => boolean): Promise<void> {
    for (let turns = 0; !isDone(); turns++) {
      if (turns > 20_000) throw new Error('The worker makes no progress.');
      await this.turn();
    }
  }

  /** Runs the worker until every call has settled, and returns their replies' first words or their errors. */
  async settle(calls: Promise<Uint8Array>[]): Promise<(number | (Error & { code: string }))[]> {
    let outcomes: (number | (Error & { code: string }))[] | undefined;
    const first = (reply: Uint8Array): number => Buffer.from(reply.buffer, reply.byteOffset).readInt32LE();
    void Promise.all(calls.map((each) => each.then(first, (error) => error))).then((all) => {
      outcomes = all;
    });
    await this.until(() => outcomes !== undefined);
    return outcomes ?? [];
  }

  [Symbol.dispose](): void {
    Reflect.deleteProperty(performance, 'now');
  }
}
