/**
 * Manages the message ports that connect the thread that opened the engine to the application's other threads. Those
 * threads use their ports only to open and close lanes (shared-memory channels to shards). If a thread exits without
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
import { CLIENT_CLOSING_WORD, LANE_KIND_WORD, LANE_NONCE_WORD, LANE_WRITES } from '../../rings/layout.ts';
import type { DispatcherParts } from './dispatcher.ts';

/**
 * The first message on a port. It contains everything that another application thread needs to create its own handle.
 */
export interface ThreadInit extends Omit<DispatcherParts, 'config' | 'clientDoorbell' | 'laneCounts'> {
  config: Omit<EngineConfig, 'logger'>;
  code?: MachineSetup['code'];
  laneCounts: SharedArrayBuffer;
  /** The shared-memory control block of each worker, ordered by replica and then by worker. */
  blocks: SharedArrayBuffer[];
}

export type ToThread =
  | ({ kind: 'birth' } & ThreadInit)
  | { kind: 'restart'; replica: number; worker: number }
  | { kind: 'close' };

export type FromThread =
  /**
   * A thread reports that it has opened or closed a lane. The `lanes` array describes a single lane, with one entry per
   * local replica.
   */
  { kind: 'lane'; lanes: LaneData[]; isKept: boolean } | { kind: 'closeLane'; laneId: number };

interface ThreadHost {
  announce(lanes: readonly LaneData[]): void;
  withdraw(laneId: number, group: GroupId): void;
  endSession(group: GroupId, nonce: number): void;
}

/** The lanes (shared-memory channels to shards) that one application thread has open, by lane id. */
type ThreadLanes = Map<number, { lanes: readonly LaneData[]; isKept: boolean }>;

const POLL_MS = 5;
/**
 * How long closing waits for a thread that has no call in flight. A thread may never read its port, as an idle piscina
 * thread does not.
 */
const IDLE_WAIT_MS = 100;

export class ThreadPorts {
  readonly #host: ThreadHost;
  readonly #threads = new Map<MessagePort, ThreadLanes>();
  readonly #shared: Int32Array;
  #isClosing = false;

  /** `clientDoorbell` is the doorbell block of this thread, which the other threads can read. */
  constructor(host: ThreadHost, clientDoorbell: SharedArrayBuffer) {
    this.#shared = new Int32Array(clientDoorbell);
    this.#host = host;
  }

  /**
   * Creates a message channel and returns the port for the other thread. The result of `init` is sent as the first
   * message; that promise stays pending until this node knows how keys map to shards.
   */
  open(init: Promise<ThreadInit>): MessagePort {
    const { port1, port2 } = new MessageChannel();
    const lanes: ThreadLanes = new Map();
    this.#threads.set(port1, lanes);
    port1.on('message', (message: FromThread) => this.#onMessage(lanes, message));
    port1.on('close', () => this.#onClose(port1, lanes));
    port1.unref();
    void init.then((data) => port1.postMessage({ kind: 'birth', ...data } satisfies ToThread));
    return port2;
  }

  /**
   * Returns the lanes that other threads have open to a group. A starting worker of `replica` receives them in its
   * startup data.
   */
  lanesOf(replica: number, group: GroupId): LaneData[] {
    const all = [...this.#threads.values()].flatMap((lanes) => [...lanes.values()].map((each) => each.lanes[replica]));
    return all.filter((lane): lane is LaneData => lane?.groupId === group);
  }

  post(message: ToThread): void {
    for (const port of this.#threads.keys()) port.postMessage(message);
  }

  /** Tells every thread to close its handle. Resolves when their lanes are closed or idle, or after `timeoutMs`. */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    Atomics.store(this.#shared, CLIENT_CLOSING_WORD, 1);
    this.post({ kind: 'close' });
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
    for (const port of this.#threads.keys()) port.close();
  }

  #openLanes(): SharedArrayBuffer[] {
    return [...this.#threads.values()].flatMap((open) => [...open.values()].map(({ lanes }) => lanes[0].lane));
  }

  #onMessage(lanes: ThreadLanes, message: FromThread): void {
    if (message.kind === 'lane') {
      lanes.set((message.lanes[0] as LaneData).laneId, message);
      this.#host.announce(message.lanes);
    } else this.#withdraw(lanes, message.laneId);
  }

  #withdraw(lanes: ThreadLanes, laneId: number): void {
    const lane = lanes.get(laneId)?.lanes[0];
    lanes.delete(laneId);
    if (lane !== undefined) this.#host.withdraw(laneId, lane.groupId);
  }

  #onClose(port: MessagePort, lanes: ThreadLanes): void {
    this.#threads.delete(port);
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
