/**
 * A thread that performs the writes of an `fs` log while its disk is slow, one at a time. It rings no doorbell: the
 * worker finds the result by its next tick, which is soon compared with such a write.
 */
import * as nodeFs from 'node:fs';
import type { MessagePort, Worker } from 'node:worker_threads';
import { startSmallThread } from '../../platform/small-thread.ts';
import { errnoOf } from './device-errors.ts';
import { writeDurably } from './file-writes.ts';

/** The shared word holds one of these values, or else the errno of the last write, which is 0 after a success. */
const STARTING = -2;
export const WRITING = -1;
/** The worker waits this long for the thread to start, since a write of its own would block it too. */
const START_MS = 250;

type Write = [file: number, bytes: Uint8Array, offset: number, size: number, needsSync: boolean];

export class FlushThread {
  readonly #word = new Int32Array(new SharedArrayBuffer(4)).fill(STARTING);
  #thread: Worker | undefined;

  constructor(startMs = START_MS) {
    try {
      this.#thread = startSmallThread('workers/flush-worker', this.#word);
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
export function serveWrites(port: MessagePort, word: Int32Array): void {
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
  });
  report(0);
}
