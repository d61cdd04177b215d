/** The production workers of an in-process cluster with many shards, on this thread and in virtual time. */
import { MessageChannel } from 'node:worker_threads';
import { TICK_MS } from '../../src/base/limits.ts';
import { validateOptions } from '../../src/config/index.ts';
import { LaneClient } from '../../src/coordinator/calls/lane-client.ts';
import { WorkerDataFactory } from '../../src/coordinator/workers/worker-data.ts';
import { volatileDirectory } from '../../src/open/open-cluster.ts';
import { LaneServer } from '../../src/replica/requests/lane-server.ts';
import { type BuiltWorker, buildWorker } from '../../src/replica/worker/build.ts';
import type { WorkerData, WorkerMessage } from '../../src/replica/worker/protocol.ts';
import { createLane } from '../../src/rings/lane-writer.ts';
import { LANE_WRITES } from '../../src/rings/layout.ts';
import { createRing } from '../../src/rings/ring.ts';
import { GroupDoorbell } from '../../src/rings/wakeup-bitmap.ts';

const LANE_BYTES = 1 << 17;
const realNow = Date.now;

export class ShardedWorkers implements Disposable {
  readonly workers: BuiltWorker[] = [];
  readonly warnings: string[] = [];
  /** The workers that do not run. */
  readonly stalled = new Set<BuiltWorker>();
  nowMs = 1000;
  #lanes = 0;

  /** `adjust` may change each worker's startup data. */
  async start(replicas: number, shards: number, adjust: (data: WorkerData) => void = () => {}): Promise<this> {
    const memory = { durability: 'memory', memoryLogBytes: 1 << 25, native: 'off' } as const;
    const config = validateOptions({ replicas, shards, workers: 1, machine: 'kv', ...memory });
    const hosted = Array.from({ length: replicas }, (_, member) => member);
    const topology = { logs: 1, workers: 1, nodeIds: hosted.map((member) => member + 1), hosted };
    const factory = new WorkerDataFactory(config, topology, volatileDirectory());
    const { port1: control } = new MessageChannel();
    const post = (message: WorkerMessage): unknown => message.kind === 'warning' && this.warnings.push(message.message);
    control.close();
    performance.now = () => this.nowMs;
    Date.now = () => 1.8e12 + this.nowMs;
    for (const member of hosted) {
      const data = { ...factory.of(member, 0, () => []), ownerEpoch: 1, seed: 1, control };
      data.tuning.countsSuspend = true;
      for (const group of data.logs[0].groups) group.preferredMember = 0;
      adjust(data);
      this.workers.push(await buildWorker(data, post));
    }
    return this;
  }

  get running(): BuiltWorker[] {
    return this.workers.filter((worker) => !this.stalled.has(worker));
  }

  /** Runs iterations, but no tick, until no worker has work. */
  settle(): void {
    while (this.running.reduce((work, { host }) => work + host.doWork(), 0) > 0);
  }

  pass(ticks: number, ticksPerReport = 1): void {
    for (let passed = 0; passed < ticks; passed += ticksPerReport) {
      this.nowMs += ticksPerReport * TICK_MS;
      for (const { host, ports } of this.running) {
        ports.readClock();
        ports.report();
        for (let n = 0; n < ticksPerReport; n++) host.tick();
      }
      this.settle();
    }
  }

  /** Waits until the first worker leads every shard, and opens a lane to each. */
  openLanes(ringBytes = LANE_BYTES): LaneClient[] {
    const [{ host, ports }] = this.workers;
    for (let n = 0; n < 100 && !host.groups.every(({ driver }) => driver.replica.isLeader); n++) this.pass(1);
    const lanes = host.groups.map(({ groupId, driver }) => {
      const id = ++this.#lanes;
      const [lane, ring] = [createLane(LANE_BYTES, LANE_WRITES, id), createRing(ringBytes)];
      const bell = new GroupDoorbell(new Int32Array(ports.block), groupId, { ring: () => true });
      const client = new LaneClient(id, groupId, lane, [ring], [bell], false, LANE_BYTES / 4);
      host.group(groupId)?.addLane(new LaneServer(id, lane, ring));
      client.route(0, driver.replica.state.leadershipSerial);
      return client;
    });
    for (let n = 0; n < 100 && !lanes.every((lane) => takeReplies(lane) === 0 && lane.isOpen); n++) this.pass(1);
    return lanes;
  }

  [Symbol.dispose](): void {
    Reflect.deleteProperty(performance, 'now');
    Date.now = realNow;
    for (const { close } of this.workers) close();
  }
}

export function send(lane: LaneClient, command: Uint8Array = new Uint8Array(8).fill(1)): void {
  lane.memory.set(command, lane.claim(command.length));
  lane.publish();
}

export function takeReplies(lane: LaneClient): number {
  return lane.poll(() => {}, 1 << 20);
}
