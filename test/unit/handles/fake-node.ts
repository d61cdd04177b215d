/** A production Node with a fake supervisor and transport, which only record the messages that they get. */
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { type NodeOptions, validateNodeOptions } from '../../../src/config/index.ts';
import { Coordinator } from '../../../src/coordinator/coordinator.ts';
import type { StampExchange } from '../../../src/coordinator/identity/stamp-exchange.ts';
import type { MembershipChanges } from '../../../src/coordinator/membership/changes.ts';
import { MachineDeployment } from '../../../src/coordinator/rollout/machine-deployment.ts';
import { SharedMemory } from '../../../src/coordinator/workers/shared-memory.ts';
import type { Supervisor, TransportSupervisor, WorkerSlot } from '../../../src/coordinator/workers/supervisor.ts';
import { Node } from '../../../src/handles/node.ts';
import type { ControlMessage } from '../../../src/replica/worker/protocol.ts';
import type { Doorbell } from '../../../src/rings/doorbell.ts';
import { CLIENT_CHANGE_COUNTER_WORD } from '../../../src/rings/layout.ts';
import { StageTimes } from '../../../src/rings/stage-times.ts';
import { StatusWriter } from '../../../src/rings/status-block.ts';
import type { TransportControl, TransportMessage } from '../../../src/transport/link/worker-protocol.ts';

const KV = {
  identity: { kind: 'kv', version: 0 },
  definition: undefined,
  isDistinctFromKv: false,
  latestLevel: LATEST_LEVEL,
  stateProblem: undefined,
} as const;

/** Node 20 of nodes 10, 20 and 30, on one worker. */
export class FakeNode {
  readonly node: Node;
  readonly memory: SharedMemory;
  readonly statuses: StatusWriter[];
  readonly slot: WorkerSlot;
  readonly posted: ControlMessage[] = [];
  readonly transported: TransportControl[] = [];
  readonly calls: string[] = [];
  /** Delivers a message as the transport worker would. */
  fromTransport: (message: TransportMessage) => void = () => {};
  isUnverified = false;

  constructor(options: NodeOptions = {}) {
    const members = '10@:7001,20@:7002,30@:7003';
    const config = validateNodeOptions({
      id: 20,
      members,
      durability: 'memory',
      shards: 2,
      closeTimeoutMs: 100,
      ...options,
    });
    const topology = { logs: 1, workers: 1, nodeIds: [10, 20, 30], hosted: [1] };
    this.memory = new SharedMemory({ ...config, memoryLogBytes: 1 }, topology);
    this.statuses = this.memory.status[0].map((block) => new StatusWriter(block));
    const doorbell = { ring: () => false } as Doorbell;
    this.slot = {
      replica: 0,
      worker: 0,
      isUp: true,
      epoch: 1,
      restarts: 0,
      ready: undefined,
      stages: new StageTimes(this.memory.workers[0][0].block),
      doorbell,
      words: new Int32Array(this.memory.workers[0][0].block),
      post: (message: ControlMessage) => void this.posted.push(message),
      terminate: async () => void this.calls.push('terminate'),
    } as unknown as WorkerSlot;
    const coordinator = new Coordinator({
      config,
      topology,
      routing: { shards: config.shards, byTag: false },
      memory: this.memory,
      clusterId: 7,
      machine: new MachineDeployment(config, KV, true),
      leading: { payload: 0, onPeerMessage: () => {}, onRoundTrips: () => {} },
      images: () => ({ open: async () => undefined }),
      makeWorkers: () => this.#supervisor(),
      peers: {
        config,
        linkStatus: this.memory.linkStatus,
        isUnverified: () => this.isUnverified,
        makeStamps: () => this.#stamps(),
        makeTransport: (_stamps, onMessage) => {
          this.fromTransport = onMessage;
          return this.#transport();
        },
        makeMembers: () => this.#members(),
      },
      release: () => void this.calls.push('release'),
    });
    // Tests write directly into the status blocks.
    const words = new Int32Array(this.memory.clientDoorbell);
    setInterval(() => Atomics.add(words, CLIENT_CHANGE_COUNTER_WORD, 1), 1).unref();
    this.node = new Node(coordinator);
    void coordinator.start();
  }

  /** Simulates a restart of the worker. */
  restart(): void {
    this.slot.epoch += 1;
    this.slot.restarts += 1;
    this.slot.isUp = true;
    this.node.coordinator.onWorkerUp(this.slot);
  }

  #supervisor(): Supervisor {
    return {
      slots: [this.slot],
      slot: () => this.slot,
      start: async () => {},
      close: async () => void this.calls.push('close workers'),
    } as unknown as Supervisor;
  }

  #stamps(): StampExchange {
    const close = async () => void this.calls.push('close stamps');
    return { isExcluded: false, onHello() {}, close } as unknown as StampExchange;
  }

  #members(): MembershipChanges {
    const members = [10, 20, 30].map((id) => ({ id, host: '127.0.0.1', port: 7000 + id / 10, votes: true }));
    return {
      epoch: 1,
      isChanging: false,
      departing: [],
      members,
      removed: [],
      onHello() {},
      close() {},
    } as unknown as MembershipChanges;
  }

  #transport(): TransportSupervisor {
    return {
      address: { host: '127.0.0.1', port: 7002 },
      start: async () => {},
      post: (message: TransportControl) => void this.transported.push(message),
      close: async () => void this.calls.push('close transport'),
    } as unknown as TransportSupervisor;
  }
}
