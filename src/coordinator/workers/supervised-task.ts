/**
 * Supervises one long-running task on a thread: startup handshake, restart after a crash, watchdog and orderly
 * stop. Group workers and the transport worker run this way.
 *
 *   launch ─▶ 'ready' ─▶ runs until STOP ─▶ resolved
 *               │ exits, throws, runs out of memory, stalls, or is terminated
 *               ▼
 *   onDown ─▶ thread has exited ─▶ cleanUp ─▶ back-off ─▶ launch with owner epoch + 1   (S22)
 *
 * A task that shares its thread is asked to end instead, so that the other task continues. The thread is terminated
 * only if that does not happen in time, and then both tasks restart.
 */
import { MessageChannel, type MessagePort, receiveMessageOnPort } from 'node:worker_threads';
import { type ErrorCode, SynodError } from '../../base/errors.ts';
import { checkRoomForThreads } from '../../platform/address-space.ts';
import { type ThreadOutput, writeOutput } from '../../platform/thread-output.ts';
import { Doorbell, type Waker } from '../../rings/doorbell.ts';
import {
  WORKER_CONTROL_WORD,
  WORKER_DOORBELL_WORD,
  WORKER_HEARTBEAT_WORD,
  WORKER_LOADED_WORD,
  WORKER_LONG_CALL_WORD,
  WORKER_OWNER_WORD,
  WORKER_READY_WORD,
  WORKER_STOP_WORD,
  WORKER_THREAD_ID_WORD,
} from '../../rings/layout.ts';
import { forgetListener } from '../../rings/local-waker.ts';
import type { SpareThreads } from './spare-threads.ts';
import { CLOSE_MS_MAX, PoolThread, type TaskThread } from './task-thread.ts';

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5000;
/** A task that was up for this long is restarted without delay. */
const HEALTHY_MS = 60_000;
/**
 * The longest wait for a thread that is still loading modules or the addon. Terminating it during loading would crash
 * the process.
 */
const LOADING_MS_MAX = 60_000;
const LOADING_POLL_MS = 20;
const WATCH_MS = 1000;
const SILENT_BEATS_WARN = 5;
/**
 * A group worker that makes no progress for this many seconds is terminated and restarted. The limit is generous
 * because a state machine may take long to apply one command.
 */
export const WORKER_SILENT_BEATS = 30;

/** The startup data that every task receives in addition to its own. */
interface TaskStartupData {
  ownerEpoch: number;
  control: MessagePort;
}

type ErrorMessage = { kind: 'error'; code: string; message: string };
type ReadyOf<Message> = Extract<Message, { kind: 'ready' }>;

export interface TaskOptions<Data extends TaskStartupData, Message extends { kind: string }> {
  /** The task's name as it appears at the start of error messages and warnings, such as `Worker 0 of replica 1`. */
  name: string;
  entry: URL;
  /** The worker's shared-memory control block, whose layout the WORKER_* constants define. */
  block: SharedArrayBuffer;
  waker: Waker;
  startTimeoutMs: number;
  /** True if a heartbeat during startup means that the task has replayed a command, which counts as progress. */
  replaysLog?: boolean;
  /** What an operator should check if startup takes too long. */
  suspect: string;
  /** The thread is terminated after this many watchdog checks without a heartbeat. */
  silentBeatsMax: number;
  watchMs?: number | undefined;
  /** The limit of the thread's heap. `--max-old-space-size` overrides it. */
  heapBytes?: number | undefined;
  /** The thread, if the task shares it with another. */
  sharedThread?: TaskThread | undefined;
  /** True if a restart must load the task's modules again. It then moves from the shared thread to one of its own. */
  reloads?: boolean | undefined;
  spares?: SpareThreads | undefined;
  /**
   * True if the thread's other task may block it for long, as a group worker does during recovery. That task's
   * supervisor watches the thread, so this one has no watchdog, and no time limit for a restart.
   */
  isGuest?: boolean;
  /**
   * Returns the task's startup data, except for `ownerEpoch` and `control`, which the supervisor adds. It is called
   * again for every restart.
   */
  startupData(): Omit<Data, keyof TaskStartupData>;
  /**
   * Called after the thread has exited. When it returns, no I/O that the thread started may still be in flight (rule
   * S22).
   */
  cleanUp(): void;
  onMessage(message: Message): void;
  onUp(): void;
  onDown(error: unknown): void;
  onWarning(text: string): void;
}

export class SupervisedTask<Data extends TaskStartupData, Message extends { kind: string }> {
  readonly words: Int32Array;
  readonly doorbell: Doorbell;
  /** Counts the launches of the task, and so identifies the current one. It is unrelated to membership epochs. */
  epoch = 0;
  restarts = 0;
  isUp = false;
  /** The 'ready' message that the task sent after its latest launch. */
  ready: ReadyOf<Message> | undefined;
  /** The number of consecutive crashes, which determines the back-off. */
  deaths = 0;
  readonly #options: TaskOptions<Data, Message>;
  #thread: TaskThread;
  readonly #watch: NodeJS.Timeout | undefined;
  #port: MessagePort | undefined;
  #run: Promise<void> | undefined;
  /** The promise of the latest restart. It is pending from the crash until the relaunched task is ready. */
  #restarting: Promise<void> | undefined;
  /** Fails the launch in progress. It is set only while a launch waits for the task's 'ready' message. */
  #failStart: ((error: unknown) => void) | undefined;
  #upSince = Number.NEGATIVE_INFINITY;
  #heartbeat = 0;
  #silentBeats = 0;
  #isFinishing = false;
  #isClosing = false;

  constructor(options: TaskOptions<Data, Message>) {
    this.#options = options;
    this.words = new Int32Array(options.block);
    this.doorbell = new Doorbell(options.block, WORKER_DOORBELL_WORD, options.waker);
    const { sharedThread, spares, entry, heapBytes } = options;
    this.#thread = sharedThread ?? spares?.take(entry, { heapBytes }) ?? new PoolThread(entry, { heapBytes });
    this.#thread.join((error) => this.#onPoolError(error));
    if (options.isGuest !== true)
      this.#watch = setInterval(() => this.#checkHeartbeat(), options.watchMs ?? WATCH_MS).unref();
  }

  /** Posts a control message and wakes the worker. */
  post(message: unknown): void {
    if (this.#port === undefined) return;
    this.#port.postMessage(message);
    Atomics.add(this.words, WORKER_CONTROL_WORD, 1);
    this.doorbell.ring();
  }

  /** Posts a message that makes the task end. It is not restarted afterwards. */
  finish(message: unknown): void {
    this.#isFinishing = true;
    this.post(message);
  }

  /** Launches the task on its thread, and resolves when the task has sent its 'ready' message. */
  launch(): Promise<void> {
    const { port1, port2 } = new MessageChannel();
    this.epoch += 1;
    this.#port = port1;
    this.ready = undefined;
    Atomics.store(this.words, WORKER_OWNER_WORD, this.epoch);
    Atomics.store(this.words, WORKER_THREAD_ID_WORD, 0);
    Atomics.store(this.words, WORKER_LOADED_WORD, 0);
    Atomics.store(this.words, WORKER_READY_WORD, 0);
    Atomics.store(this.words, WORKER_LONG_CALL_WORD, 0);
    const { entry, isGuest, startTimeoutMs } = this.#options;
    const launch = { ownerEpoch: this.epoch, control: port2, ...(this.#isShared && { isThreadShared: true }) };
    const data = { ...this.#options.startupData(), ...launch };
    return new Promise((resolve, reject) => {
      let heartbeat = Atomics.load(this.words, WORKER_HEARTBEAT_WORD);
      const timer = setTimeout(() => {
        const earlier = heartbeat;
        heartbeat = Atomics.load(this.words, WORKER_HEARTBEAT_WORD);
        const isWorking = this.#isInLongCall || (this.#options.replaysLog === true && heartbeat !== earlier);
        // If this thread was blocked, the task's progress reports may still be queued.
        if (!drain() && !isWorking && !(isGuest === true && this.epoch > 1)) reject(this.#lateStart());
        else if (this.#failStart === settle) timer.refresh();
      }, startTimeoutMs);
      const drain = (): boolean => {
        let count = 0;
        for (let next = receiveMessageOnPort(port1); next !== undefined; next = receiveMessageOnPort(port1), count++)
          this.#onMessage(next.message as Message, settle);
        return count > 0;
      };
      const settle = (error?: unknown): void => {
        clearTimeout(timer);
        this.#failStart = undefined;
        if (error === undefined) resolve();
        else reject(error);
      };
      this.#failStart = settle;
      port1.on('message', (message: Message) => {
        if (message.kind === 'progress' || message.kind === 'starting') timer.refresh();
        this.#onMessage(message, settle);
      });
      port1.unref();
      this.#run = this.#thread.run(entry, data, () => {
        if (drain() && this.#failStart === settle) timer.refresh();
      });
      const onEnd = (error: unknown): void => {
        // Messages that the task sent before it ended may still be queued, so process them first. One may be 'ready',
        // or the task's error with its code, which a promise rejection loses when it crosses threads.
        drain();
        settle(this.#startFailure(error));
      };
      this.#run.then(() => onEnd(new Error('the thread exited before it was ready')), onEnd);
    });
  }

  /** From now on, restarts the task if it ends without being told to. */
  supervise(): void {
    const ended = (error: unknown): void => {
      if (this.#isClosing) return;
      if (!this.#isFinishing) this.#restarting = this.#restart(error);
      else this.#options.onDown(error);
    };
    this.#run?.then(() => ended(undefined), ended);
  }

  /**
   * Tells the running task to stop, by setting its launch number in shared memory (`WORKER_OWNER_WORD`) to 0. Resolves
   * once the thread has finished loading its modules and can safely be terminated. A thread that is still loading
   * checks the launch number afterwards, and ends its task by itself.
   */
  async #giveUp(): Promise<void> {
    Atomics.store(this.words, WORKER_OWNER_WORD, 0);
    // If the task was never launched, there is no thread to wait for. This happens when a node fails to open before its
    // transport worker has started.
    let isOver = this.#run === undefined;
    const over = (): void => {
      isOver = true;
    };
    this.#run?.then(over, over);
    const end = performance.now() + LOADING_MS_MAX;
    while (!isOver && Atomics.load(this.words, WORKER_LOADED_WORD) === 0 && performance.now() < end)
      await delay(LOADING_POLL_MS);
  }

  /** Ends the task, if it is running, as a crash would, and waits until it can touch no shared memory any more. */
  async terminate(): Promise<void> {
    await this.#giveUp();
    const id = Atomics.load(this.words, WORKER_THREAD_ID_WORD);
    if (this.#isShared && (await this.#endsByItself())) {
      await this.#thread.reap();
      return;
    }
    const end = this.#thread.terminate(id);
    // `terminate()` does not interrupt a thread that sleeps inside the native addon, so wake the thread as well.
    this.doorbell.ring();
    await end;
  }

  /** Wakes the task, which then finds that it has lost its rings. Returns false if it does not end in time. */
  #endsByItself(): Promise<boolean> {
    this.doorbell.ring();
    return within(SILENT_BEATS_WARN * (this.#options.watchMs ?? WATCH_MS), Promise.allSettled([this.#run]));
  }

  /** Makes a task that was launched in vain count as down, even if it still becomes ready. `close` must follow. */
  abandon(): void {
    this.#isClosing = true;
    this.isUp = false;
  }

  /**
   * Asks the task to stop and waits a bounded time for it to end. The thread is terminated if it has not ended by then.
   */
  async close(): Promise<void> {
    this.#isClosing = true;
    clearInterval(this.#watch);
    Atomics.store(this.words, WORKER_STOP_WORD, 1);
    this.doorbell.ring();
    const mayEnd = this.#giveUp();
    // Wait for a pending restart as well as for the task. A crashed task may still have disk writes in flight until the
    // restart has called `cleanUp`.
    const ends = Promise.allSettled([this.#run, this.#restarting]);
    const isOrderly = await within(CLOSE_MS_MAX, ends);
    this.#port?.close();
    if (!isOrderly) await mayEnd;
    await this.#thread.leave(isOrderly);
    if (!this.#isShared) await this.#options.sharedThread?.leave(true);
    // If the thread crashed or had to be terminated during close, its WALs are still open. No restart follows that
    // would close them, so clean up now.
    if (!isOrderly || (await ends)[0].status === 'rejected') this.#options.cleanUp();
  }

  /**
   * Handles an error of the thread pool, such as a thread that died because it could not load the entry module. If a
   * launch is still waiting for its thread, that launch fails at once. Should the pool run the failed launch's task
   * later anyway, the task sees that its launch number is outdated and stops.
   */
  #onPoolError(error: unknown): void {
    this.#options.onWarning(`${this.#options.name}: ${String(error)}`);
    if (Atomics.load(this.words, WORKER_THREAD_ID_WORD) !== 0) return;
    Atomics.store(this.words, WORKER_LOADED_WORD, 1);
    this.#failStart?.(this.#startFailure(error));
  }

  #onMessage(message: Message, settle: (error?: unknown) => void): void {
    if (message.kind === 'output') {
      writeOutput(message as unknown as ThreadOutput);
      return;
    }
    if (message.kind === 'ready') {
      this.ready = message as ReadyOf<Message>;
      this.isUp = !this.#isClosing;
      this.#silentBeats = 0;
      this.#upSince = performance.now();
      this.#options.onUp();
      settle();
    } else if (message.kind === 'error' && this.ready === undefined) {
      const { code, message: text } = message as unknown as ErrorMessage;
      settle(new SynodError(code as ErrorCode, text));
    }
    this.#options.onMessage(message);
  }

  async #restart(cause: unknown): Promise<void> {
    let error = cause;
    while (!this.#isClosing) {
      this.isUp = false;
      this.#port?.close();
      this.#options.onDown(error);
      await this.terminate();
      this.#options.cleanUp();
      await delay(this.#backOff());
      if (this.#isClosing) return;
      this.restarts += 1;
      try {
        if (this.#isShared && this.#options.reloads === true) this.#moveToOwnThread();
        await this.launch();
        this.supervise();
        return;
      } catch (failure) {
        error = failure;
      }
    }
  }

  get #isShared(): boolean {
    return this.#thread === this.#options.sharedThread;
  }

  #moveToOwnThread(): void {
    const { entry, heapBytes } = this.#options;
    checkRoomForThreads(1);
    forgetListener(this.words, WORKER_DOORBELL_WORD);
    this.#thread = new PoolThread(entry, { heapBytes });
    this.#thread.join((error) => this.#onPoolError(error));
  }

  /**
   * Returns the delay in milliseconds before a crashed task is restarted. The delay is 0 for the first crash after a
   * long healthy run, and doubles with each further crash.
   */
  #backOff(): number {
    if (performance.now() - this.#upSince > HEALTHY_MS && this.#upSince > 0) this.deaths = 0;
    // A healthy run counts only once. Otherwise a task whose restarts keep failing would be retried without a delay.
    this.#upSince = Number.NEGATIVE_INFINITY;
    this.deaths += 1;
    return this.deaths === 1 ? 0 : Math.min(BACKOFF_MS_MIN * 2 ** (this.deaths - 2), BACKOFF_MS_MAX);
  }

  /**
   * Checks that the thread's event loop is still making progress. If the loop has stalled, a warning is given first,
   * and the thread is terminated after `silentBeatsMax` checks.
   */
  #checkHeartbeat(): void {
    const { name, silentBeatsMax, onWarning, watchMs = WATCH_MS } = this.#options;
    const heartbeat = Atomics.load(this.words, WORKER_HEARTBEAT_WORD);
    this.#silentBeats = this.isUp && heartbeat === this.#heartbeat && !this.#isInLongCall ? this.#silentBeats + 1 : 0;
    this.#heartbeat = heartbeat;
    if (this.#silentBeats === SILENT_BEATS_WARN) {
      onWarning(`${name} has made no progress for ${(SILENT_BEATS_WARN * watchMs) / 1000} s`);
    }
    if (this.#silentBeats === silentBeatsMax) void this.terminate();
  }

  /** True while the task runs user code that may take any time, and would only begin again after a restart. */
  get #isInLongCall(): boolean {
    return Atomics.load(this.words, WORKER_LONG_CALL_WORD) === 1;
  }

  #lateStart(): SynodError {
    const { name, startTimeoutMs, suspect } = this.#options;
    return new SynodError(
      'ERR_SYNOD_WORKER_START',
      `${name} reported no progress for ${startTimeoutMs / 1000} s during startup. Raise startTimeoutMs, or ` +
        `check ${suspect}.`,
    );
  }

  #startFailure(cause: unknown): SynodError {
    if (cause instanceof SynodError) return cause;
    const message = cause instanceof Error ? cause.message : String(cause);
    return new SynodError('ERR_SYNOD_WORKER_START', `${this.#options.name} did not start: ${message}`, { cause });
  }
}

/** Returns true if the promise resolves within `ms`. */
async function within(ms: number, promise: Promise<unknown>): Promise<boolean> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<boolean>((resolve) => {
    timer = setTimeout(resolve, ms, false);
  });
  try {
    return await Promise.race([promise.then(() => true), late]);
  } finally {
    clearTimeout(timer);
  }
}

function delay(ms: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, ms);
  });
}
