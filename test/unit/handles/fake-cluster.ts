/**
 * A production Cluster whose groups run on this thread. Its supervisor passes control messages to FakeGroups instead of
 * worker threads.
 */

import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { serialize } from 'node:v8';
import { type ClusterOptions, validateOptions } from '../../../src/config/index.ts';
import { Coordinator } from '../../../src/coordinator/coordinator.ts';
import { LocalLinks } from '../../../src/coordinator/workers/local-links.ts';
import type { Supervisor, WorkerSlot } from '../../../src/coordinator/workers/supervisor.ts';
import { Cluster } from '../../../src/handles/cluster.ts';
import type { ControlMessage } from '../../../src/replica/worker/protocol.ts';
import { AtomicsWaker, Doorbell } from '../../../src/rings/doorbell.ts';
import {
  CLIENT_CHANGE_COUNTER_WORD,
  DOORBELL_WORDS,
  REPLY_OK,
  WORKER_OWNER_WORD,
  WORKER_READY_WORD,
  WORKER_WORDS,
} from '../../../src/rings/layout.ts';
import { StageTimes } from '../../../src/rings/stage-times.ts';
import type { OpenImage } from '../../../src/storage/snapshot/reader.ts';
import { until } from '../../support/until.ts';
import { FakeGroup } from '../coordinator/calls/fake-group.ts';

const REPLICAS = 3;
/** The number of idle iterations after which the groups yield the CPU. */
const IDLE_TURNS = 50;

export class FakeCluster {
  readonly groups: FakeGroup[];
  readonly cluster: Cluster;
  readonly slots: WorkerSlot[];
  /** Control messages, with the replica that got them. */
  readonly posted: { replica: number; message: ControlMessage }[] = [];
  readonly calls: string[] = [];
  /** Opens a replica's snapshot. Tests replace it. */
  openImage: (replica: number, group: number, from: number) => Promise<OpenImage | undefined> = async () => undefined;
  readonly #clientDoorbell: Doorbell;
  readonly #clientWords: Int32Array;
  #alive: NodeJS.Timeout | undefined;
  #isDriving = true;
  /** The number of iterations since the doorbell last rang. */
  #idle = 0;

  /** All groups on one worker per replica; every group is led by replica 0. */
  constructor(shards = 1, options: ClusterOptions = {}) {
    const config = validateOptions({ durability: 'memory', shards, payloadBytesMax: 4096, ...options });
    this.groups = Array.from({ length: shards }, () => new FakeGroup(REPLICAS));
    this.slots = Array.from({ length: REPLICAS }, (_, replica) => this.#slot(replica));
    const clientDoorbell = new SharedArrayBuffer(DOORBELL_WORDS * 4);
    this.#clientWords = new Int32Array(clientDoorbell);
    this.#clientDoorbell = new Doorbell(clientDoorbell, 0, new AtomicsWaker(clientDoorbell));
    const status = Array.from({ length: REPLICAS }, (_, replica) =>
      this.groups.map((group) => group.statuses[replica][0]),
    );
    const coordinator = new Coordinator({
      config,
      topology: { logs: 1, workers: 1, nodeIds: [1, 2, 3], hosted: [0, 1, 2] },
      routing: { shards, byTag: true },
      memory: { status, clientDoorbell, plan: {}, innerLinks: new LocalLinks([0, 1, 2]) },
      clusterId: 7,
      leading: { payload: 0, onPeerMessage: () => {}, onRoundTrips: () => {} },
      images: (replica, group) => ({ open: (from) => this.openImage(replica, group, from) }),
      makeWorkers: () => this.#supervisor(),
      release: () => void this.calls.push('release'),
    });
    this.cluster = new Cluster(coordinator);
    void coordinator.start();
    for (const group of this.groups) group.elect(0);
  }

  /** Runs `check` while the groups work after every iteration of the event loop, and then closes the cluster. */
  static async run(
    check: (fake: FakeCluster) => Promise<void>,
    shards = 1,
    options: ClusterOptions = {},
  ): Promise<void> {
    const fake = new FakeCluster(shards, options);
    fake.#alive = setInterval(() => {}, 1000);
    const driven = fake.#drive();
    try {
      await check(fake);
    } finally {
      await fake.cluster.close();
      fake.#isDriving = false;
      await driven;
      clearInterval(fake.#alive);
    }
  }

  /** Runs the event loop until the condition holds. */
  until(condition: () => boolean): Promise<void> {
    return until(condition);
  }

  async #drive(): Promise<void> {
    for (; this.#isDriving; this.#idle++) {
      for (const group of this.groups) group.work();
      Atomics.add(this.#clientWords, CLIENT_CHANGE_COUNTER_WORD, 1);
      this.#clientDoorbell.ring();
      await (this.#idle < IDLE_TURNS ? turn() : pause(1));
    }
  }

  #slot(replica: number): WorkerSlot {
    const words = new Int32Array(new SharedArrayBuffer(WORKER_WORDS * 4));
    words[WORKER_OWNER_WORD] = 1;
    words[WORKER_READY_WORD] = 1;
    const slot = {
      words,
      ...{ replica, worker: 0, isUp: true, restarts: 0, ready: undefined, doorbell: { ring: () => this.#wake() } },
      stages: new StageTimes(new SharedArrayBuffer(WORKER_WORDS * 4)),
      post: (message: ControlMessage) => this.#onPosted(replica, message),
      terminate: async () => void this.calls.push(`terminate ${replica}`),
    };
    return slot as unknown as WorkerSlot;
  }

  #wake(): boolean {
    this.#idle = 0;
    return false;
  }

  #supervisor(): Supervisor {
    const supervisor = {
      slots: this.slots,
      slot: (replica: number) => this.slots[replica],
      start: async () => {},
      close: async () => void this.calls.push('close'),
    };
    return supervisor as unknown as Supervisor;
  }

  #onPosted(replica: number, message: ControlMessage): void {
    this.posted.push({ replica, message });
    if (message.kind === 'track') {
      const answer = { requestId: message.requestId, status: REPLY_OK, applied: 0, reply: serialize(undefined) };
      this.cluster.coordinator.onWorkerMessage(this.slots[replica], { kind: 'inspected', ...answer });
    }
    if (message.kind !== 'lane') return;
    const { laneId, groupId, lane, completions } = message.lane;
    this.groups[groupId].addTap(replica, laneId, lane, completions);
  }
}
