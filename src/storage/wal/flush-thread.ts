/** A thread that performs the writes of an `fs` log while its disk is slow, one at a time, and wakes the worker after each. */
import * as nodeFs from 'node:fs';
import type { MessagePort, Worker } from 'node:worker_threads';
import { loadNative } from '../../platform/addon/binding.ts';
import { NativeWaker } from '../../platform/addon/memory.ts';
import { startSmallThread } from '../../platform/small-thread.ts';
import { AtomicsWaker, Doorbell } from '../../rings/doorbell.ts';
import { WORKER_DOORBELL_WORD } from '../../rings/layout.ts';
import { errnoOf } from './device-errors.ts';
import { writeDurably } from './file-writes.ts';

/** The shared word holds one of these values, or else the errno of the last write, which is 0 after a success. */
const STARTING = -2;
export const WRITING = -1;

type Write = [file: number, bytes: Uint8Array, offset: number, size: number, needsSync: boolean];

/** The worker whose writes the thread performs. */
export interface FlushOwner {
  /** The worker's shared control block, which holds its doorbell. */
  block: SharedArrayBuffer;
  /** True if the worker sleeps in the addon, where `Atomics.notify` does not reach it. */
  isNative: boolean;
}

export interface FlushThreadData extends FlushOwner {
  word: Int32Array;
}

export class FlushThread {
  readonly #word = new Int32Array(new SharedArrayBuffer(4)).fill(STARTING);
  #thread: Worker | undefined;

  /** Blocks for up to `startMs` while the thread starts. It takes no write before that. */
  constructor(owner: FlushOwner, startMs: number) {
    try {
      const data: FlushThreadData = { ...owner, word: this.#word };
      this.#thread = startSmallThread('workers/flush-worker', data);
      this.#thread.on('error', () => {}).unref();
      Atomics.wait(this.#word, 0, STARTING, startMs);
    } catch {
      // reason: a thread that fails to start takes no write, so the worker performs them all.
    }
  }

  /** Starts a write, which needs the file to stay open. Returns false if the thread cannot take it. */
  write(...write: Write): boolean {
    if (this.#thread === undefined || Atomics.compareExchange(this.#word, 0, 0, WRITING) !== 0) return false;
    this.#thread.postMessage(write);
    return true;
  }

  /** WRITING, or the errno of the last write. */
  get result(): number {
    return Atomics.load(this.#word, 0);
  }

  /** Blocks until no write is in flight. */
  wait(): void {
    while (this.result === WRITING) Atomics.wait(this.#word, 0, WRITING);
  }

  close(): void {
    this.wait();
    this.#thread?.postMessage(undefined);
    this.#thread = undefined;
  }
}

/** The code of the thread. It performs the writes that arrive on `port`, until `undefined` arrives. */
export function serveWrites(port: MessagePort, { word, block, isNative }: FlushThreadData): void {
  const binding = isNative ? loadNative('required').binding : undefined;
  const waker = binding === undefined ? new AtomicsWaker(block) : new NativeWaker(binding, block);
  const doorbell = new Doorbell(block, WORKER_DOORBELL_WORD, waker);
  const report = (errno: number): void => {
    Atomics.store(word, 0, errno);
    Atomics.notify(word, 0);
  };
  port.on('message', (write: Write | undefined) => {
    // In a worker thread, this ends only the thread.
    if (write === undefined) process.exit();
    try {
      writeDurably(nodeFs, ...write);
      report(0);
    } catch (error) {
      report(errnoOf(error));
    }
    doorbell.ring();
  });
  report(0);
}
