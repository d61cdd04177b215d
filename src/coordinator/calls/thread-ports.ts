/**
 * Manages the message ports that connect the thread that opened the engine to the application's other threads. Those
 * threads use their ports only to open and close lanes (shared-memory channels to shards) and to report overload. If a thread exits without
 * closing its lanes, this module removes them from the workers and ends their sessions.
 *
 *   port() ─▶ ThreadInit ─▶ openPort ─▶ lanes, announced here ─▶ … ─▶ close ─▶ the port closes
 */

import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { fromWords } from '../../base/bits.ts';
import type { GroupId } from '../../base/types.ts';
import type { EngineConfig } from '../../config/types.ts';
import type { LaneData, MachineSetup } from '../../replica/worker/protocol.ts';
import { isLaneIdle } from '../../rings/lane-writer.ts';
import {
  CLIENT_CLOSING_WORD,
  CLIENT_EVICTED,
  LANE_KIND_WORD,
  LANE_NONCE_WORD,
  LANE_WRITES,
} from '../../rings/layout.ts';
import type { DispatcherParts } from './dispatcher.ts';
import { type CallCounts, Traffic } from './traffic.ts';

/**
 * The first message on a port. It contains everything that another application thread needs to create its own handle.
 */
export interface ThreadInit extends Omit<DispatcherParts, 'config' | 'clientDoorbell' | 'laneCounts'> {
  config: Omit<EngineConfig, 'logger'>;
  code?: MachineSetup['code'];
  machineOptions?: unknown;
  laneCounts: SharedArrayBuffer;
  /** The shared-memory control block of each worker, ordered by replica and then by worker. */
  blocks: SharedArrayBuffer[];
}

export type ToThread =
  | ({ kind: 'birth' } & ThreadInit)
  | { kind: 'restart'; replica: number; worker: number }
  /** Resharding holds back the thread's calls, then takes its lanes away, and then gives it the new shards. */
  | { kind: 'pause' | 'evict' }
  | ({ kind: 'resume' } & ThreadInit)
  /** Another version of the machine has become active in every shard. */
  | { kind: 'switch' }
  | { kind: 'close' };

export type FromThread =
  /**
   * A thread reports that it has opened or closed a lane. The `lanes` array describes a single lane, with one entry per
   * local replica.
   */
  | { kind: 'lane'; lanes: LaneData[]; isKept: boolean }
  | { kind: 'closeLane'; laneId: number }
  | { kind: 'resumed' }
  | { kind: 'refused'; shard: GroupId; count: number; bottleneck: number };

interface ThreadHost {
  announce(lanes: readonly LaneData[]): void;
  withdraw(laneId: number, group: GroupId): void;
  endSession(group: GroupId, nonce: number): void;
  onRefused?(shard: GroupId, count: number, bottleneck: number): void;
}

/** The lanes (shared-memory channels to shards) that one application thread has open, by lane id. */
type ThreadLanes = Map<number, { lanes: readonly LaneData[]; isKept: boolean }>;

const POLL_MS = 5;
/**
 * How long closing waits for a thread that has no call in flight. A thread may never read its port, as an idle piscina
 * thread does not.
 */
const IDLE_WAIT_MS = 100;

interface Thread {
  /** The ports of the present coordinator. */
  owner: ThreadPorts;
  lanes: ThreadLanes;
  /** The `resume` messages that the thread has not confirmed. Until it has, it speaks of the lanes of earlier shards. */
  resumes: number;
  traffic: Traffic;
}

export class ThreadPorts {
  readonly #host: ThreadHost;
  readonly #threads = new Map<MessagePort, Thread>();
  readonly #shared: Int32Array;
  /** The calls of the threads that have exited. */
  readonly #exited = new Traffic();
  #isClosing = false;
  #isEvicted = false;

  /** `clientDoorbell` is the doorbell block of this thread, which the other threads can read. */
  constructor(host: ThreadHost, clientDoorbell: SharedArrayBuffer) {
    this.#shared = new Int32Array(clientDoorbell);
    this.#host = host;
  }

  /** Creates a message channel whose first message is `init`, and returns the port for the other thread. */
  open(init: ThreadInit): MessagePort {
    const { port1, port2 } = new MessageChannel();
    const thread: Thread = { owner: this, lanes: new Map(), resumes: 0, traffic: new Traffic() };
    this.#threads.set(port1, thread);
    port1.on('message', (message: FromThread) => thread.owner.#onMessage(thread, message));
    port1.on('close', () => thread.owner.#onClose(port1, thread));
    port1.unref();
    port1.postMessage({ kind: 'birth', ...init, trafficMemory: thread.traffic.memory } satisfies ToThread);
    return port2;
  }

  /**
   * Returns the lanes that other threads have open to a group. A starting worker of `replica` receives them in its
   * startup data.
   */
  lanesOf(replica: number, group: GroupId): LaneData[] {
    const all = [...this.#threads.values()].flatMap(({ lanes }) =>
      [...lanes.values()].map((each) => each.lanes[replica]),
    );
    return all.filter((lane): lane is LaneData => lane?.groupId === group);
  }

  post(message: ToThread): void {
    for (const port of this.#threads.keys()) port.postMessage(message);
  }

  /**
   * Tells every thread to close its handle. Resolves when their lanes are closed or idle, or after `timeoutMs`. After an
   * eviction, the threads stay connected for the next coordinator.
   */
  async close(timeoutMs: number): Promise<void> {
    if (this.#isEvicted) return;
    this.#isClosing = true;
    Atomics.store(this.#shared, CLIENT_CLOSING_WORD, 1);
    this.post({ kind: 'close' });
    await this.settle(timeoutMs);
    this.dismiss();
  }

  /** Closes the ports, which closes the threads' handles. */
  dismiss(): void {
    for (const port of this.#threads.keys()) port.close();
  }

  /** Takes the threads' lanes away from the workers, and accepts no new ones. */
  evict(): void {
    this.#isEvicted = true;
    Atomics.store(this.#shared, CLIENT_CLOSING_WORD, CLIENT_EVICTED);
    this.post({ kind: 'evict' });
    for (const { lanes } of this.#threads.values())
      for (const laneId of [...lanes.keys()]) this.#withdraw(lanes, laneId);
  }

  /** Takes over the threads that `earlier` has evicted. */
  adopt(earlier: ThreadPorts, init: ThreadInit): void {
    for (const [port, thread] of earlier.#threads) {
      thread.owner = this;
      thread.resumes += 1;
      this.#threads.set(port, thread);
      port.postMessage({ kind: 'resume', ...init, trafficMemory: thread.traffic.memory } satisfies ToThread);
    }
    earlier.#threads.clear();
    this.#exited.absorb(earlier.#exited);
  }

  /** Adds the calls of all threads, present or past, to `sum`. */
  countCalls(sum: CallCounts): void {
    this.#exited.addTo(sum);
    for (const { traffic } of this.#threads.values()) traffic.addTo(sum);
  }

  /** Resolves when the threads' lanes are closed or have been idle for a while, or after `timeoutMs`. */
  async settle(timeoutMs: number): Promise<void> {
    if (this.#threads.size === 0) return;
    const deadline = performance.now() + timeoutMs;
    let busyAtMs = performance.now();
    // Wait at least once, because a thread's message that it has opened a lane may not have been delivered yet. Node.js
    // delivers port messages after timers and before `setImmediate` callbacks, so the loop awaits both.
    do {
      await pause(POLL_MS);
      await turn();
      if (!this.#openLanes().every(isLaneIdle)) busyAtMs = performance.now();
    } while (this.#openLanes().length > 0 && performance.now() < Math.min(deadline, busyAtMs + IDLE_WAIT_MS));
  }

  #openLanes(): SharedArrayBuffer[] {
    return [...this.#threads.values()].flatMap((thread) =>
      [...thread.lanes.values()].map(({ lanes }) => lanes[0].lane),
    );
  }

  #onMessage(thread: Thread, message: FromThread): void {
    const { lanes } = thread;
    if (message.kind === 'resumed') thread.resumes -= 1;
    else if (this.#isEvicted || thread.resumes > 0) return;
    else if (message.kind === 'refused') this.#host.onRefused?.(message.shard, message.count, message.bottleneck);
    else if (message.kind === 'lane') {
      lanes.set((message.lanes[0] as LaneData).laneId, message);
      this.#host.announce(message.lanes);
    } else this.#withdraw(lanes, message.laneId);
  }

  #withdraw(lanes: ThreadLanes, laneId: number): void {
    const lane = lanes.get(laneId)?.lanes[0];
    lanes.delete(laneId);
    if (lane !== undefined) this.#host.withdraw(laneId, lane.groupId);
  }

  #onClose(port: MessagePort, { lanes, traffic }: Thread): void {
    this.#threads.delete(port);
    this.#exited.absorb(traffic);
    if (this.#isClosing) return;
    for (const [
      laneId,
      {
        lanes: [lane],
        isKept,
      },
    ] of [...lanes]) {
      this.#withdraw(lanes, laneId);
      const words = new Int32Array((lane as LaneData).lane);
      const nonce = fromWords(words[LANE_NONCE_WORD], words[LANE_NONCE_WORD + 1]);
      if (words[LANE_KIND_WORD] === LANE_WRITES && !isKept) this.#host.endSession((lane as LaneData).groupId, nonce);
    }
  }
}
