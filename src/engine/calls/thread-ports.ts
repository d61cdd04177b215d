/**
 * The application's other threads as the one with the engine sees them: each has a port, opens and closes lanes through it, and needs this thread for
 * nothing else. A thread that ends without a word leaves its lanes here: they are taken from the workers, and their sessions end.
 *
 *   port() ─▶ ThreadInit ─▶ openPort ─▶ lanes, announced here ─▶ … ─▶ close ─▶ the port closes
 */
import { setTimeout as pause, setImmediate as turn } from 'node:timers/promises';
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { fromWords } from '../../base/bits.ts';
import type { GroupId } from '../../base/types.ts';
import type { EngineConfig } from '../../config/types.ts';
import { LANE_KIND_WORD, LANE_NONCE_WORD, LANE_WRITES } from '../../platform/memory/layout.ts';
import type { LaneData } from '../../replica/worker/protocol.ts';
import type { HandleParts } from './handle.ts';

/** What a thread gets first. */
export interface ThreadInit extends Omit<HandleParts, 'config' | 'clientDoorbell' | 'laneCounts'> {
  config: Omit<EngineConfig, 'logger'>;
  laneCounts: SharedArrayBuffer;
  /** Worker blocks, by replica and worker. */
  blocks: SharedArrayBuffer[];
  /** Every member knows the commands of an upgraded kv machine. */
  mayUpgrade: boolean;
}

export type ToThread =
  | ({ kind: 'birth' } & ThreadInit)
  | { kind: 'restart'; replica: number; worker: number }
  | { kind: 'close' };

export type FromThread =
  /** `lanes`: one lane as each replica gets it. */
  { kind: 'lane'; lanes: LaneData[]; isKept: boolean } | { kind: 'closeLane'; laneId: number };

interface ThreadHost {
  announce(lanes: readonly LaneData[]): void;
  withdraw(laneId: number, group: GroupId): void;
  endSession(group: GroupId, nonce: number): void;
}

/** Lanes of one thread, by id. */
type ThreadLanes = Map<number, { lanes: readonly LaneData[]; isKept: boolean }>;

const LOOK_MS = 5;

export class ThreadPorts {
  readonly #host: ThreadHost;
  readonly #threads = new Map<MessagePort, ThreadLanes>();
  #isClosing = false;

  constructor(host: ThreadHost) {
    this.#host = host;
  }

  /** The other end of a new port; `birth` may have to wait until the shards of keys are known. */
  open(birth: Promise<ThreadInit>): MessagePort {
    const { port1, port2 } = new MessageChannel();
    const lanes: ThreadLanes = new Map();
    this.#threads.set(port1, lanes);
    port1.on('message', (message: FromThread) => this.#onMessage(lanes, message));
    port1.on('close', () => this.#onClose(port1, lanes));
    port1.unref();
    void birth.then((data) => port1.postMessage({ kind: 'birth', ...data } satisfies ToThread));
    return port2;
  }

  /** As the worker of `replica` gets them at birth. */
  lanesOf(replica: number, group: GroupId): LaneData[] {
    const all = [...this.#threads.values()].flatMap((lanes) => [...lanes.values()].map((each) => each.lanes[replica]));
    return all.filter((lane): lane is LaneData => lane?.groupId === group);
  }

  tell(message: ToThread): void {
    for (const port of this.#threads.keys()) port.postMessage(message);
  }

  /** Every thread closes its handle; resolves when they have, or the time is over. */
  async close(timeoutMs: number): Promise<void> {
    this.#isClosing = true;
    this.tell({ kind: 'close' });
    if (this.#threads.size === 0) return;
    const deadline = performance.now() + timeoutMs;
    // Once in any case: a lane may have been announced and not heard of. Ports are heard after the timers and before the next turn.
    do {
      await pause(LOOK_MS);
      await turn();
    } while ([...this.#threads.values()].some(({ size }) => size > 0) && performance.now() < deadline);
    for (const port of this.#threads.keys()) port.close();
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
