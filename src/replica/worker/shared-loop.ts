/**
 * Runs a worker's iterations on Node's event loop, so that its thread can also own sockets. A frame then goes from a
 * socket through Paxos and the WAL back to a socket without a change of thread.
 *
 *   a ring from this thread or another, or a tick ─▶ after the pending I/O events: iterate ─▶ idle? sleep : yield
 *
 * The thread outlives the worker. Instead of being terminated, the worker ends when it finds that it has lost its rings
 * (rule S22), which it checks before every iteration.
 * @hot
 */
import { SynodError } from '../../base/errors.ts';
import type { NativeBinding } from '../../platform/addon/binding.ts';
import { WORKER_DOORBELL_WORD, WORKER_OWNER_WORD, WORKER_STOP_WORD } from '../../rings/layout.ts';
import { listenLocally } from '../../rings/local-waker.ts';
import type { LoopPorts, WorkerLoop } from './event-loop.ts';

export type SharedLoopPorts = Pick<LoopPorts, 'block' | 'sleeper' | 'tickMs'>;
export type Iterations = Pick<WorkerLoop, 'start' | 'turn' | 'isQuiet' | 'quietMs' | 'runMissedTicks'> & {
  readonly hasSpentSlice?: boolean;
};

export class SharedLoop {
  readonly #loop: Iterations;
  readonly #ports: SharedLoopPorts;
  readonly #words: Int32Array;
  readonly #epoch: number;
  readonly #addon: NativeBinding | undefined;
  #timer: NodeJS.Timeout | undefined;
  /** True while the timer runs at the slow pace of a worker whose groups are all quiesced. */
  #isQuiet = false;
  #paceMs = 0;
  #isScheduled = false;
  #isWaiting = false;
  #end: (error?: unknown) => void = () => {};

  /** `addon` must be given if the other threads ring through the addon. */
  constructor(loop: Iterations, ports: SharedLoopPorts, ownerEpoch: number, addon: NativeBinding | undefined) {
    this.#loop = loop;
    this.#ports = ports;
    this.#words = new Int32Array(ports.block);
    this.#epoch = ownerEpoch;
    this.#addon = addon;
  }

  /** Resolves when the worker is told to stop. Rejects if an iteration throws, or the worker has lost its rings. */
  run(): Promise<void> {
    const id = this.#addon?.attach(new Uint8Array(this.#ports.block)) ?? -1;
    this.#addon?.wakeOnLoop(id, WORKER_DOORBELL_WORD, this.#wake);
    listenLocally(this.#words, WORKER_DOORBELL_WORD, this.#wake);
    this.#loop.start();
    this.#pace(false);
    this.#wake();
    return new Promise((resolve, reject) => {
      this.#end = (error) => {
        clearInterval(this.#timer);
        this.#addon?.wakeOnLoop(id, WORKER_DOORBELL_WORD);
        // A pending wait would keep the worker's memory alive for as long as the thread runs.
        if (this.#isWaiting) Atomics.notify(this.#words, WORKER_DOORBELL_WORD);
        if (error === undefined) resolve();
        else reject(error);
      };
    });
  }

  /** Waiting for the end of the I/O events lets the frames and commands of all sockets share one WAL write. */
  readonly #wake = (): void => {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#iterate);
  };

  /** After the end, `#isScheduled` stays true, so nothing runs again. */
  readonly #iterate = (): void => {
    try {
      // At close, STOP is set before OWNER is cleared, so they are read in the opposite order.
      const isOwner = Atomics.load(this.#words, WORKER_OWNER_WORD) === this.#epoch;
      if (Atomics.load(this.#words, WORKER_STOP_WORD) !== 0) this.#end();
      else if (!isOwner) this.#end(new SynodError('ERR_SYNOD_WORKER_START', 'The worker was terminated.'));
      else if (this.#work()) this.#sleep();
      else setImmediate(this.#iterate);
    } catch (error) {
      this.#end(error);
    }
  };

  /** Returns true if the worker is idle and marked as asleep. */
  #work(): boolean {
    const { sleeper } = this.#ports;
    sleeper.cancel();
    if (this.#isQuiet) this.#loop.runMissedTicks();
    // The sockets must not wait for a second time slice, which may hold another long command.
    if (this.#loop.turn() > 0 && this.#loop.hasSpentSlice === true && !this.#isQuiet) return false;
    sleeper.prepare();
    const isIdle = this.#loop.turn() === 0 && sleeper.isAsleep && this.#mayContinue();
    if (!isIdle) sleeper.cancel();
    const { isQuiet } = this.#loop;
    if (isQuiet !== this.#isQuiet || (isQuiet && this.#loop.quietMs !== this.#paceMs)) this.#pace(isQuiet);
    return isIdle;
  }

  #mayContinue(): boolean {
    return (
      Atomics.load(this.#words, WORKER_OWNER_WORD) === this.#epoch && Atomics.load(this.#words, WORKER_STOP_WORD) === 0
    );
  }

  #sleep(): void {
    this.#isScheduled = false;
    if (this.#addon !== undefined || this.#isWaiting) return;
    // A ring from this thread leaves the wait pending, and it then serves the next sleep.
    const wait = this.#ports.sleeper.asyncWait(Number.POSITIVE_INFINITY);
    this.#isWaiting = wait !== undefined;
    if (wait === undefined) this.#wake();
    else void wait.then(this.#onNotified);
  }

  readonly #onNotified = (): void => {
    this.#isWaiting = false;
    this.#wake();
  };

  #pace(isQuiet: boolean): void {
    this.#isQuiet = isQuiet;
    clearInterval(this.#timer);
    this.#paceMs = isQuiet ? this.#loop.quietMs : this.#ports.tickMs;
    this.#timer = setInterval(this.#wake, this.#paceMs);
  }
}
