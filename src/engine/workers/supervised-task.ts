/**
 * One long task on a thread of its own, over all its lives: start handshake, restart after a death, watchdog, orderly stop. Group workers and
 * the transport worker run so.
 *
 *   launch ─▶ 'ready' ─▶ runs until STOP ─▶ resolved
 *               │ exits, throws, runs out of memory, stands still, is terminated
 *               ▼
 *   onDown ─▶ its thread is gone ─▶ cleanUp ─▶ back-off ─▶ launch with owner epoch + 1   (S22)
 */
import { MessageChannel, type MessagePort, receiveMessageOnPort, type Worker } from 'node:worker_threads';
import { type ErrorCode, SynodError } from '../../base/errors.ts';
import { Doorbell, type Waker } from '../../platform/memory/doorbell.ts';
import {
  WORKER_BEAT_WORD,
  WORKER_CONTROL_WORD,
  WORKER_DOORBELL_WORD,
  WORKER_LOADED_WORD,
  WORKER_OWNER_WORD,
  WORKER_READY_WORD,
  WORKER_STOP_WORD,
  WORKER_THREAD_ID_WORD,
} from '../../platform/memory/layout.ts';
import { makeThreadPool, type ThreadPool } from '../../platform/thread-pool.ts';

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 5000;
/** A task that was up for so long is restarted without delay. */
const SOUND_MS = 60_000;
/** Longest wait for the run at the end; then its thread is ended. */
const CLOSE_MS_MAX = 5000;
/** Longest wait for a thread that still loads modules or the addon: ended then, it would take the process with it. */
const LOADING_MS_MAX = 60_000;
const LOADING_LOOK_MS = 20;
const WATCH_MS = 1000;
const SILENT_BEATS_WARN = 5;
const HEAP_MB = 4096;

/** What every task is born with, besides its own data. */
interface Birth {
  ownerEpoch: number;
  control: MessagePort;
}

type ErrorMessage = { kind: 'error'; code: string; message: string };
type ReadyOf<Message> = Extract<Message, { kind: 'ready' }>;

export interface TaskOptions<Data extends Birth, Message extends { kind: string }> {
  /** As a sentence begins with it: `Worker 0 of replica 1`. */
  name: string;
  entry: URL;
  /** Worker block (WORKER_*). */
  block: SharedArrayBuffer;
  waker: Waker;
  startTimeoutMs: number;
  /** What an operator looks at where the start takes too long. */
  suspect: string;
  /** Watches without a beat after which the thread is ended. */
  silentBeatsMax: number;
  watchMs?: number | undefined;
  /** Everything of its birth data but the epoch and the port; asked for at each start. */
  birthData(): Omit<Data, keyof Birth>;
  /** The thread is gone: nothing that it began may be under way when this returns (S22). */
  cleanUp(): void;
  onMessage(message: Message): void;
  onUp(): void;
  onDown(error: unknown): void;
  onWarning(text: string): void;
}

export class SupervisedTask<Data extends Birth, Message extends { kind: string }> {
  readonly words: Int32Array;
  readonly doorbell: Doorbell;
  /** Number of its present life. */
  epoch = 0;
  restarts = 0;
  isUp = false;
  /** What it said when it was ready. */
  ready: ReadyOf<Message> | undefined;
  /** Deaths in a row: they set the back-off. */
  deaths = 0;
  readonly #options: TaskOptions<Data, Message>;
  readonly #pool: ThreadPool;
  readonly #watch: NodeJS.Timeout;
  /** Threads of the pool until their exit, also those that the pool has given up. */
  readonly #threads = new Map<number, Worker>();
  #port: MessagePort | undefined;
  #run: Promise<void> | undefined;
  /** The next life, from the death of the one before until it is ready. */
  #revival: Promise<void> | undefined;
  /** Set while a start waits for its handshake. */
  #failStart: ((error: unknown) => void) | undefined;
  #upSince = Number.NEGATIVE_INFINITY;
  #beat = 0;
  #silentBeats = 0;
  #isClosing = false;

  constructor(options: TaskOptions<Data, Message>) {
    this.#options = options;
    this.words = new Int32Array(options.block);
    this.doorbell = new Doorbell(options.block, WORKER_DOORBELL_WORD, options.waker);
    this.#pool = makeThreadPool({
      filename: options.entry.href,
      minThreads: 1,
      maxThreads: 1,
      concurrentTasksPerWorker: 1,
      atomics: 'disabled',
      recordTiming: false,
      closeTimeout: CLOSE_MS_MAX,
      resourceLimits: { maxOldGenerationSizeMb: HEAP_MB },
    });
    this.#pool.on('error', (error) => this.#onPoolError(error));
    this.#pool.on('workerCreate', () => this.#noteThreads());
    this.#watch = setInterval(() => this.#checkBeat(), options.watchMs ?? WATCH_MS);
    this.#watch.unref();
  }

  /** Posts a control message and announces it. */
  post(message: unknown): void {
    if (this.#port === undefined) return;
    this.#port.postMessage(message);
    Atomics.add(this.words, WORKER_CONTROL_WORD, 1);
    this.doorbell.ring();
  }

  /** Starts a life and waits for its handshake. */
  launch(): Promise<void> {
    const { port1, port2 } = new MessageChannel();
    this.epoch += 1;
    this.#port = port1;
    this.ready = undefined;
    Atomics.store(this.words, WORKER_OWNER_WORD, this.epoch);
    Atomics.store(this.words, WORKER_THREAD_ID_WORD, 0);
    Atomics.store(this.words, WORKER_LOADED_WORD, 0);
    Atomics.store(this.words, WORKER_READY_WORD, 0);
    const data = { ...this.#options.birthData(), ownerEpoch: this.epoch, control: port2 };
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(this.#lateStart()), this.#options.startTimeoutMs);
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
      this.#run = this.#pool.run(data, { name: 'run', transferList: [port2] });
      const onEnd = (error: unknown): void => {
        // What the task said before it ended may come behind that: that it was ready, or why it threw, with the code that a rejection loses on its way.
        for (let next = receiveMessageOnPort(port1); next !== undefined; next = receiveMessageOnPort(port1)) {
          this.#onMessage(next.message as Message, settle);
        }
        settle(this.#startFailure(error));
      };
      this.#run.then(() => onEnd(new Error('it ended before it was ready')), onEnd);
    });
  }

  /** From now on, a life that ends without being told to is followed by another. */
  supervise(): void {
    const ended = (error: unknown): void => {
      if (!this.#isClosing) this.#revival = this.#revive(error);
    };
    this.#run?.then(() => ended(undefined), ended);
  }

  /** Nobody waits for the task any more. Resolves once its thread may be ended: one that still loads ends its task by itself behind that. */
  async #giveUp(): Promise<void> {
    Atomics.store(this.words, WORKER_OWNER_WORD, 0);
    let isOver = false;
    const over = (): void => {
      isOver = true;
    };
    this.#run?.then(over, over);
    const end = performance.now() + LOADING_MS_MAX;
    while (!isOver && Atomics.load(this.words, WORKER_LOADED_WORD) === 0 && performance.now() < end)
      await delay(LOADING_LOOK_MS);
  }

  /** Ends the thread, if one runs, as a crash would, and waits for its exit. */
  async terminate(): Promise<void> {
    await this.#giveUp();
    this.#noteThreads();
    const id = Atomics.load(this.words, WORKER_THREAD_ID_WORD);
    const end = this.#threads.get(id)?.terminate();
    // Nothing else interrupts a native park.
    this.doorbell.ring();
    await end;
  }

  /** Raises STOP, waits a bounded time for the run, and leaves no thread behind. */
  async close(): Promise<void> {
    this.#isClosing = true;
    clearInterval(this.#watch);
    Atomics.store(this.words, WORKER_STOP_WORD, 1);
    this.doorbell.ring();
    const mayEnd = this.#giveUp();
    // A life that is just being replaced has writes under way until its successor could begin: they count as its own.
    const ends = Promise.allSettled([this.#run, this.#revival]);
    const isOrderly = await within(CLOSE_MS_MAX, ends);
    this.#port?.close();
    if (isOrderly) {
      await this.#pool.close({ force: true });
    } else {
      await mayEnd;
      await this.#pool.destroy();
    }
    // A thread that died just now has left its log open, and nobody follows it.
    if (!isOrderly || (await ends)[0].status === 'rejected') this.#options.cleanUp();
  }

  #noteThreads(): void {
    for (const thread of this.#pool.threads) {
      const id = thread.threadId;
      if (id < 0 || this.#threads.has(id)) continue;
      this.#threads.set(id, thread);
      thread.once('exit', () => this.#threads.delete(id));
    }
  }

  /**
   * A thread died without a task: it could not load the entry. A start that waits for such a thread would wait in vain, so it fails now; should
   * its task begin later, the epoch stops it.
   */
  #onPoolError(error: unknown): void {
    this.#options.onWarning(`${this.#options.name}: ${String(error)}`);
    if (Atomics.load(this.words, WORKER_THREAD_ID_WORD) !== 0) return;
    Atomics.store(this.words, WORKER_LOADED_WORD, 1);
    this.#failStart?.(this.#startFailure(error));
  }

  #onMessage(message: Message, settle: (error?: unknown) => void): void {
    if (message.kind === 'ready') {
      this.ready = message as ReadyOf<Message>;
      this.isUp = true;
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

  async #revive(cause: unknown): Promise<void> {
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
        await this.launch();
        this.supervise();
        return;
      } catch (failure) {
        error = failure;
      }
    }
  }

  /** Milliseconds until the next start: none after a sound life, then doubling. */
  #backOff(): number {
    if (performance.now() - this.#upSince > SOUND_MS && this.#upSince > 0) this.deaths = 0;
    this.deaths += 1;
    return this.deaths === 1 ? 0 : Math.min(BACKOFF_MS_MIN * 2 ** (this.deaths - 2), BACKOFF_MS_MAX);
  }

  /** A thread whose duty cycle stands still is reported, then ended. */
  #checkBeat(): void {
    const { name, silentBeatsMax, onWarning, watchMs = WATCH_MS } = this.#options;
    const beat = Atomics.load(this.words, WORKER_BEAT_WORD);
    this.#silentBeats = this.isUp && beat === this.#beat ? this.#silentBeats + 1 : 0;
    this.#beat = beat;
    if (this.#silentBeats === SILENT_BEATS_WARN) {
      onWarning(`${name} has stood still for ${(SILENT_BEATS_WARN * watchMs) / 1000} s`);
    }
    if (this.#silentBeats === silentBeatsMax) void this.terminate();
  }

  #lateStart(): SynodError {
    const { name, startTimeoutMs, suspect } = this.#options;
    return new SynodError(
      'ERR_SYNOD_WORKER_START',
      `${name} was silent for ${startTimeoutMs / 1000} s before it was ready: raise startTimeoutMs, or look at ${suspect}.`,
    );
  }

  #startFailure(cause: unknown): SynodError {
    if (cause instanceof SynodError) return cause;
    const message = cause instanceof Error ? cause.message : String(cause);
    return new SynodError('ERR_SYNOD_WORKER_START', `${this.#options.name} did not start: ${message}`, { cause });
  }
}

/** True when the promise was settled in time. */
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
