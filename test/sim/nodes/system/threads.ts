/** Simulates worker threads as events in virtual time: thread pools, message ports, and waits on shared memory. */
import { EventEmitter } from 'node:events';
import type { MessagePort } from 'node:worker_threads';
import { SynodError } from '../../../../src/base/errors.ts';
import { AllocationMeter } from '../../../../src/platform/allocation-meter.ts';
import { buildWorker } from '../../../../src/replica/worker/build.ts';
import { ControlHandler } from '../../../../src/replica/worker/control-handler.ts';
import { CLOCK_INDEX, WorkerLoop } from '../../../../src/replica/worker/event-loop.ts';
import type { WorkerData, WorkerMessage } from '../../../../src/replica/worker/protocol.ts';
import { run as runSharedWorker } from '../../../../src/replica/worker/task.ts';
import { KeyMarks } from '../../../../src/rings/key-marks.ts';
import { WORKER_DOORBELL_WORD, WORKER_STOP_WORD, WORKER_THREAD_ID_WORD } from '../../../../src/rings/layout.ts';
import { beginTask, noteLoaded } from '../../../../src/rings/task-startup.ts';
import { run as runTransportWorker } from '../../../../src/transport/worker/task.ts';
import { build, restore } from '../../../../workers/reshard-worker.ts';
import { publish } from '../../../../workers/snapshot-worker.ts';
import { type Resource, type SimEvent, Thread, type World } from './world.ts';

/** The longest delay in milliseconds until a woken thread runs. It varies the order of the threads. */
const WAKE_MS = 0.1;
/** A worker that always has work lets the other threads run after this many iterations. */
const TURNS_MAX = 16;
export const THREAD_FAILURE = 'the thread cannot load its module';

/** Gives a group worker with read grants or forced vote notices the leases that otherwise need the addon's clock. */
function withLeases(data: WorkerData, world: World): WorkerData {
  const status = data.logs?.[0]?.groups[0]?.status;
  if (status !== undefined && (world.forcesNotices || KeyMarks.of(status) !== undefined))
    data.tuning.countsSuspend = true;
  return data;
}

/** Notes that the running thread hosts this group worker. */
function adopt({ current }: World, { shards, block }: WorkerData): void {
  current.shards = shards;
  current.clocks.push(new Float64Array(block, CLOCK_INDEX * 8, 1));
}

export class SimPort extends EventEmitter {
  peer: SimPort | undefined;
  readonly #world: World;
  readonly #queue: unknown[] = [];
  #listener: Thread | undefined;

  constructor(world: World) {
    super();
    this.#world = world;
  }

  override on(event: string, listener: (message: unknown) => void): this {
    this.#listener = this.#world.current;
    for (const _message of this.#queue) this.#announce();
    return super.on(event, listener);
  }

  postMessage(message: unknown): void {
    if (this.peer === undefined) return;
    this.peer.#queue.push(clone(message));
    this.peer.#announce();
  }

  #announce(): void {
    if (this.#listener === undefined) return;
    this.#world.schedule(this.#listener, WAKE_MS * this.#world.prng.float(), () => {
      if (this.#queue.length > 0) this.emit('message', this.#queue.shift());
    });
  }

  receive(): { message: unknown } | undefined {
    return this.#queue.length === 0 ? undefined : { message: this.#queue.shift() };
  }

  close(): void {
    if (this.peer !== undefined) this.peer.peer = undefined;
    this.peer = undefined;
    this.#queue.length = 0;
  }

  ref(): void {}

  unref(): this {
    return this;
  }
}

const openChannels = new WeakMap<World, Map<SimPort, string>>();

export class SimBroadcastChannel extends SimPort {
  /** The world's open channels, with their names. */
  readonly #open: Map<SimPort, string>;

  constructor(world: World, name: string) {
    super(world);
    this.#open = openChannels.get(world) ?? new Map();
    openChannels.set(world, this.#open.set(this, name));
  }

  set onmessage(listener: (event: { data: unknown }) => void) {
    this.on('message', (data) => listener({ data }));
  }

  override postMessage(message: unknown): void {
    for (const [port, name] of this.#open) {
      this.peer = port !== this && name === this.#open.get(this) ? port : undefined;
      super.postMessage(message);
    }
  }

  override close(): void {
    this.#open.delete(this);
    super.close();
  }
}

/** Like `structuredClone`, except that shared memory keeps its identity, by which waits find it. */
function clone(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof SharedArrayBuffer || value instanceof SimPort) return value;
  if (Array.isArray(value)) return value.map(clone);
  if (value instanceof Map) return new Map([...value].map(([key, item]) => [key, clone(item)]));
  if (value instanceof Uint8Array) return new Uint8Array(value);
  if (value instanceof Int32Array) return value.buffer instanceof SharedArrayBuffer ? value : value.slice();
  const copy: Record<string, unknown> = {};
  for (const key in value) copy[key] = clone((value as Record<string, unknown>)[key]);
  return copy;
}

interface Waiter {
  word: number;
  thread: Thread;
  wake(): void;
  timeout: SimEvent | undefined;
}

/** `Atomics.waitAsync` and `Atomics.notify`. */
export class Waits {
  readonly #world: World;
  readonly #waiters = new Map<ArrayBufferLike, Waiter[]>();

  constructor(world: World) {
    this.#world = world;
  }

  waitAsync(words: Int32Array, word: number, expected: number, ms = Infinity): object {
    if (words[word] !== expected) return { async: false, value: 'not-equal' };
    return { async: true, value: new Promise((resolve) => this.wait(words, word, ms, () => resolve('ok'))) };
  }

  /** Calls `wake` on this thread after a notification or after `ms`. */
  wait({ buffer }: Int32Array, word: number, ms: number, wake: () => void): void {
    const waiter: Waiter = { word, thread: this.#world.current, wake, timeout: undefined };
    const waiters = this.#waiters.get(buffer) ?? [];
    if (waiters.push(waiter) === 1) this.#waiters.set(buffer, waiters);
    if (ms === Infinity) return;
    waiter.timeout = this.#world.schedule(waiter.thread, ms, () => {
      waiters.splice(waiters.indexOf(waiter), 1);
      wake();
    });
  }

  notify({ buffer }: Int32Array, word: number): void {
    const waiters = this.#waiters.get(buffer) ?? [];
    for (let at = waiters.length - 1; at >= 0; at--) {
      if (waiters[at].word !== word) continue;
      const [{ thread, wake, timeout }] = waiters.splice(at, 1);
      if (timeout !== undefined) timeout.run = undefined;
      this.#world.schedule(thread, WAKE_MS * this.#world.prng.float(), wake);
    }
  }
}

/** A piscina pool with the production workers. Each task gets a new thread, unless the pool's tasks share one. */
export class SimPool extends EventEmitter {
  readonly threads: SimWorker[] = [];
  readonly #world: World;
  readonly #waits: Waits;
  readonly #entry: string;
  readonly #isShared: boolean;
  /** The functions that fail the running tasks of a shared thread. */
  readonly #failures = new Set<(error: unknown) => void>();

  constructor(world: World, waits: Waits, entry: string, isShared: boolean) {
    super();
    this.#isShared = isShared;
    this.#world = world;
    this.#waits = waits;
    this.#entry = entry;
  }

  #runShared(task: unknown, entry: string): Promise<void> {
    const world = this.#world;
    const parent = world.current;
    const data = withLeases(clone(task) as WorkerData, world);
    if (this.threads.length === 0) {
      const onExit = (error: unknown): void => {
        this.threads.length = 0;
        for (const fail of this.#failures) fail(error);
        this.#failures.clear();
      };
      this.threads.push(new SimWorker(world, onExit));
    }
    const [worker] = this.threads;
    return new Promise((resolve, reject) => {
      this.#failures.add(reject);
      const end = (settle: () => void): void => {
        if (worker.thread.isDead) return;
        this.#failures.delete(reject);
        world.schedule(parent, WAKE_MS, settle);
      };
      world.schedule(worker.thread, 1 + 30 * world.prng.float(), () => {
        if (entry.includes('group-worker')) adopt(world, data);
        const running = entry.includes('group-worker') ? runSharedWorker(data) : runTransportWorker(data as never);
        running.then(
          () => end(resolve),
          (error: unknown) => end(() => reject(error)),
        );
        new Int32Array(data.block)[WORKER_THREAD_ID_WORD] = worker.threadId;
      });
    });
  }

  run(task: unknown, { filename = this.#entry, name = '' } = {}): Promise<void> {
    if (name === 'preload') return this.#world.sleep(1);
    if (this.#isShared) return this.#runShared(task, filename);
    const world = this.#world;
    const data = clone(task) as { block?: SharedArrayBuffer };
    return new Promise((resolve, reject) => {
      const worker = new SimWorker(world, (error) => {
        this.threads.splice(this.threads.indexOf(worker), 1);
        if (error === undefined) resolve();
        else reject(error);
      });
      this.threads.push(worker);
      worker.thread.isBuilder = this.#entry.includes('reshard-worker');
      const { process } = world.current;
      if (this.#entry.includes('snapshot-worker') && process.failsThreadStart) {
        process.failsThreadStart = false;
        // As in piscina, the task stays queued.
        world.schedule(world.current, 1, () => this.emit('error', new Error(THREAD_FAILURE)));
        return;
      }
      // The steps of one snapshot must stay in order, so only the long tasks start after a random delay.
      const startMs = data.block === undefined ? 1 : 1 + 30 * world.prng.float();
      world.schedule(worker.thread, startMs, () => {
        this.#execute(data, name).then(
          () => worker.exit(undefined),
          (error: unknown) => worker.exit(error),
        );
        if (data.block !== undefined) new Int32Array(data.block)[WORKER_THREAD_ID_WORD] = worker.threadId;
      });
    });
  }

  async #execute(data: unknown, name: string): Promise<void> {
    if (this.#entry.includes('group-worker')) await runGroupWorker(data as WorkerData, this.#world, this.#waits);
    else if (this.#entry.includes('transport-worker')) await runTransportWorker(data as never);
    else if (this.#entry.includes('reshard-worker')) await (name === 'build' ? build : restore)(data as never);
    else publish(data as never);
  }

  async close(): Promise<void> {
    if (this.#isShared) await this.destroy();
    while (this.threads.length > 0) await this.#world.sleep(1);
  }

  async destroy(): Promise<void> {
    await Promise.all(this.threads.map((worker) => worker.terminate()));
  }
}

let threadIds = 0;

class SimWorker extends EventEmitter implements Resource {
  readonly name = 'a thread';
  readonly threadId = ++threadIds;
  readonly thread: Thread;
  readonly #world: World;
  readonly #parent: Thread;
  readonly #onExit: (error: unknown) => void;

  constructor(world: World, onExit: (error: unknown) => void) {
    super();
    this.#world = world;
    this.#parent = world.current;
    this.#onExit = onExit;
    this.thread = new Thread(world.current.process);
    this.thread.isDead = this.#parent.isDead;
    this.#parent.resources.add(this);
  }

  abort(isSilent: boolean): void {
    this.thread.kill(isSilent);
  }

  exit(error: unknown): void {
    if (this.thread.isDead) return;
    this.thread.kill();
    this.#parent.resources.delete(this);
    this.#world.schedule(this.#parent, WAKE_MS, () => {
      this.emit('exit');
      this.#onExit(error);
    });
  }

  async terminate(): Promise<void> {
    this.exit(new Error('the thread was terminated'));
    await this.#world.sleep(2 * WAKE_MS);
  }
}

/**
 * Runs the same steps as replica/worker/task.ts, except that the event loop yields to the simulator's scheduler
 * instead of blocking.
 */
async function runGroupWorker(data: WorkerData, world: World, waits: Waits): Promise<void> {
  adopt(world, data);
  const words = new Int32Array(data.block);
  const control = data.control as MessagePort & SimPort;
  const post = (message: WorkerMessage): void => control.postMessage(message);
  beginTask(words, data.ownerEpoch);
  const worker = await buildWorker(withLeases(data, world), post, () => noteLoaded(words, data.ownerEpoch)).catch(
    (error: Error) => {
      const code = error instanceof SynodError ? error.code : 'ERR_SYNOD_WORKER_START';
      post({ kind: 'error', code, message: error.message, groupId: undefined, slot: undefined });
      throw error;
    },
  );
  const handler = new ControlHandler(worker, new AllocationMeter(), post, () => control.receive()?.message);
  const loop = new WorkerLoop(worker.host, { ...worker.ports, onControl: () => handler.handleAll() });
  post(worker.ready);
  const { sleeper, tickMs } = worker.ports;
  await new Promise<void>((resolve) => {
    const turns = (): void => {
      sleeper.cancel();
      if (words[WORKER_STOP_WORD] !== 0) {
        resolve();
        return;
      }
      let left = TURNS_MAX;
      while (left > 0 && loop.turn() > 0) left = world.current.busyUntil > world.now ? 0 : left - 1;
      sleeper.prepare();
      waits.wait(words, WORKER_DOORBELL_WORD, left === 0 ? WAKE_MS : tickMs, turns);
    };
    world.schedule(world.current, 0, turns);
  });
  worker.close();
}
