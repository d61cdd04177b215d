/**
 * The scheduler of the node simulator: virtual time, and the processes and threads that own its events.
 *
 *   event queue ─▶ one event ─▶ all promise callbacks that it causes ─▶ next event
 *
 * Everything that an event causes runs as the thread that owns the event. Killing or pausing a process therefore only
 * has to drop or delay its events.
 */
import { Prng } from '../../../../src/base/prng.ts';
import type { PagingLimits } from '../../../../src/machine/paging/pager.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import type { TestScratchFile } from '../../../support/test-pager.ts';
import type { Disk } from './disk.ts';
import { showToolSources } from './tool-sources.ts';

const realSetImmediate = setImmediate;
/** Node runs promise callbacks between two immediates, so one pass of its event loop can run this many events. */
const EVENTS_PER_PASS = 128;
/** More events than this at one instant are a busy loop. */
const EVENTS_PER_INSTANT_MAX = 20_000;

/** An interval below this is a node's poll for lost wake-ups and deadlines. */
export const SHORT_INTERVAL_MS = 50;

export interface SimEvent {
  readonly time: number;
  readonly serial: number;
  readonly thread: Thread;
  /** Undefined once the event is canceled. */
  run: (() => void) | undefined;
  /** The timer that the event belongs to. A referenced timer keeps its process from exiting. */
  timer: { hasRef(): boolean } | undefined;
}

/** A socket, listener or thread, which keeps a process alive and ends with the thread that owns it. */
export interface Resource {
  readonly name: string;
  /** `isSilent` is true after a power cut, of which no peer is told. */
  abort(isSilent: boolean): void;
}

export class Thread {
  readonly process: Process;
  readonly resources = new Set<Resource>();
  isDead = false;
  /** The shard count of the group worker that runs on this thread. */
  shards = 0;
  /** True if the thread builds the new shards of a resharding. */
  isBuilder = false;
  /** The events that became due while only this thread was blocked, in their order. */
  readonly blocked: SimEvent[] = [];
  /** The time until which the thread's work keeps it from running further events (costs.ts). */
  busyUntil = 0;
  /** The last clock readings of the group workers that run on this thread. */
  readonly clocks: Float64Array[] = [];

  constructor(process: Process) {
    this.process = process;
  }

  kill(isSilent = false): void {
    this.isDead = true;
    for (const resource of [...this.resources]) resource.abort(isSilent);
    this.resources.clear();
  }
}

export class Process {
  /** The id of the host, or 0 for the operator. */
  readonly host: number;
  readonly disk: Disk;
  readonly main: Thread = new Thread(this);
  /** The events that became due during a pause; undefined while the process runs. */
  backlog: SimEvent[] | undefined;
  /** Called before each change of the disk, so that the process can be killed between two of them. */
  beforeWrite: (() => void) | undefined;
  /** True if the next thread that is started on demand fails to load. */
  failsThreadStart = false;
  /** The time that a write to a WAL takes to become durable (slow-disks.ts). */
  flushMs = 0;
  /** Returns the time until which a thread of this process cannot run, while the others can. */
  blockedUntil: ((thread: Thread, now: number) => number) | undefined;

  constructor(host: number, disk: Disk) {
    this.host = host;
    this.disk = disk;
  }
}

export interface ColdDisk {
  limits: PagingLimits;
  /** Returns the time of the next access, and may set its fault. */
  onAccess(file: TestScratchFile): number;
}

export class World {
  /** Virtual milliseconds since the start. */
  now = 0;
  /** How far the wall clock of all hosts has been set ahead. */
  wallStepMs = 0;
  /** How far the wall clock of single hosts is ahead of that, by their ids. */
  readonly skewsMs = new Map<number, number>();
  events = 0;
  /** The thread that is running. */
  current: Thread;
  /** The source of all randomness except the operator's choices, such as ids, latencies and torn writes. */
  readonly prng: Prng;
  /** The first violation, or ''. It ends the run. */
  violation = '';
  /** Short intervals fire at most this often, as on a busy machine. They would cause a fifth of all events. */
  shortIntervalMs = 1;
  /** If true, every link counts as far, and no lease read or transfer pauses vote notices (notice-workload.ts). */
  forcesNotices = false;
  /** If true, callers confirm their reads over far links too. The count is of all such reads (standing-hooks.ts). */
  asksFarMembers = false;
  confirmedReads = 0;
  /** Returns the cost of one call of a user's machine on the running thread, in milliseconds. */
  costOf: ((nominalMs: number) => number) | undefined;
  /** Returns the scratch disk of a host whose records may leave the memory (cold-disks.ts). */
  coldDiskOf: ((host: number) => ColdDisk | undefined) | undefined;
  /** Is called on a worker's thread whenever an iteration leaves a slot of `group` paused. */
  onPause: ((group: GroupRunner) => void) | undefined;
  /** The calls of the volume that all hosts share (shared-volume.ts), if there is one. */
  volume: object | undefined;
  /** The operator's latest wait, and the time by which the next one must begin. It ends a run in which a call hangs. */
  deadline = { wait: '', time: Infinity };
  readonly #heap: SimEvent[] = [];
  readonly #operator: Thread;
  #serial = 0;
  #eventsAtInstant = 0;
  #isOver = false;

  constructor(seed: number, operator: Process) {
    this.prng = new Prng(seed).fork('world');
    this.current = operator.main;
    this.#operator = operator.main;
  }

  schedule(thread: Thread, delayMs: number, run: () => void): SimEvent {
    const event = { time: this.now + delayMs, serial: this.#serial++, thread, run, timer: undefined };
    const heap = this.#heap;
    let at = heap.length;
    for (; at > 0 && isBefore(event, heap[(at - 1) >> 1]); at = (at - 1) >> 1) heap[at] = heap[(at - 1) >> 1];
    heap[at] = event;
    return event;
  }

  /** Resolves after `ms`, on the calling thread. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.schedule(this.current, ms, resolve));
  }

  /** Keeps the running thread busy for `ms` more, once its present event has ended. */
  spend(ms: number): void {
    this.current.busyUntil = Math.max(this.current.busyUntil, this.now) + ms;
  }

  /** Stops a process as SIGSTOP does. */
  pause(process: Process): void {
    process.backlog ??= [];
  }

  resume(process: Process): void {
    const backlog = process.backlog ?? [];
    process.backlog = undefined;
    for (const event of backlog) this.schedule(event.thread, 0, () => event.run?.()).timer = event.timer;
  }

  /** Names what would keep the process from exiting. */
  handlesOf(process: Process): string[] {
    const timers = this.#heap.filter(({ thread, run, timer }) => thread === process.main && run && timer?.hasRef());
    return [...timers.map(() => 'a timer'), ...[...process.main.resources].map(({ name }) => name)];
  }

  fail(text: string): void {
    this.violation ||= `${(this.now / 1000).toFixed(3)} s: ${text}`;
  }

  protected checkDeadline(): void {
    if (this.now > this.deadline.time)
      this.fail(`no progress: a step hangs at or after the wait until ${this.deadline.wait}`);
  }

  /** Reports an uncaught error. A killed thread may throw anything, because its system calls fail. */
  onError(error: unknown): void {
    if (this.current.isDead) return;
    this.fail(`uncaught at node ${this.current.process.host}: ${error instanceof Error ? error.stack : error}`);
  }

  /** Runs events until `main` has settled or something is violated. */
  run(main: () => Promise<void>): Promise<void> {
    this.schedule(this.current, 0, () => {
      void main()
        .catch((error: unknown) => this.fail(error instanceof Error ? String(error.stack) : String(error)))
        .then(() => {
          this.#isOver = true;
        });
    });
    return new Promise((resolve) => {
      const step = (): void => this.#step();
      const pass = (): void => {
        if (this.#isOver || this.violation !== '') resolve();
        else {
          for (let n = 0; n < EVENTS_PER_PASS; n++) realSetImmediate(step);
          realSetImmediate(pass);
        }
      };
      pass();
    });
  }

  #step(): void {
    while (!this.#isOver && this.violation === '') {
      const event = this.#pop();
      if (event === undefined) this.fail('nothing is left to run');
      else if (event.run === undefined || event.thread.isDead) continue;
      else if (event.thread.process.backlog !== undefined) event.thread.process.backlog.push(event);
      else if (!this.#holdBack(event)) {
        this.#execute(event, event.run);
        return;
      }
    }
  }

  /** Returns true if the event's thread is blocked. The event then runs when the block ends. */
  #holdBack(event: SimEvent): boolean {
    const { thread } = event;
    const until = Math.max(thread.busyUntil, thread.process.blockedUntil?.(thread, event.time) ?? 0);
    if (until <= event.time && thread.blocked.length === 0) return false;
    if (thread.blocked.push(event) > 1) return true;
    this.schedule(this.#operator, until - this.now, () => {
      for (const held of thread.blocked.splice(0)) this.schedule(thread, 0, () => held.run?.()).timer = held.timer;
    });
    return true;
  }

  #execute({ time, thread }: SimEvent, run: () => void): void {
    this.#eventsAtInstant = time === this.now ? this.#eventsAtInstant + 1 : 0;
    if (this.#eventsAtInstant > EVENTS_PER_INSTANT_MAX)
      this.fail(`node ${thread.process.host} is in a busy loop: ${String(run).replace(/\s+/g, ' ').slice(0, 200)}`);
    this.now = time;
    this.checkDeadline();
    this.current = thread;
    showToolSources(thread === thread.process.main);
    this.events += 1;
    try {
      run();
    } catch (error) {
      this.onError(error);
    }
  }

  #pop(): SimEvent | undefined {
    const heap = this.#heap;
    const first = heap[0];
    const last = heap.pop();
    if (last === undefined || heap.length === 0) return last;
    let at = 0;
    for (let child = 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && isBefore(heap[child + 1], heap[child])) child += 1;
      if (!isBefore(heap[child], last)) break;
      heap[at] = heap[child];
      at = child;
    }
    heap[at] = last;
    return first;
  }
}

function isBefore(one: SimEvent, other: SimEvent): boolean {
  return one.time < other.time || (one.time === other.time && one.serial < other.serial);
}

/** What `setTimeout`, `setInterval` and `setImmediate` return. */
export class Timer {
  readonly #world: World;
  readonly #thread: Thread;
  readonly #ms: number;
  readonly #run: () => void;
  #event: SimEvent | undefined;
  #isReferenced = true;

  constructor(world: World, ms: number, repeats: boolean, callback: () => void) {
    this.#world = world;
    this.#thread = world.current;
    this.#ms = ms;
    this.#run = () => {
      if (repeats) this.refresh();
      callback();
    };
    this.refresh();
  }

  refresh(): this {
    this.close();
    this.#event = this.#world.schedule(this.#thread, this.#ms, this.#run);
    this.#event.timer = this;
    return this;
  }

  close(): void {
    if (this.#event !== undefined) this.#event.run = undefined;
  }

  hasRef(): boolean {
    return this.#isReferenced;
  }

  ref(): this {
    this.#isReferenced = true;
    return this;
  }

  unref(): this {
    this.#isReferenced = false;
    return this;
  }
}
