/** The consumer thread of the two-thread ring cases. It spins, because the limits suite measures parking. */
import { isMainThread, parentPort, workerData } from 'node:worker_threads';
import { RingConsumer } from '../src/platform/memory/ring.ts';
import { RecordReader } from './ring-records.ts';

/** This thread counts the polled records here, as a wrapping 32-bit integer. */
export const POLLED_WORD = 0;
/** The other thread sets this word to 1 to stop this one. */
export const STOP_WORD = 32;
export const CONTROL_WORDS = 64;

const POLL_LIMIT = 256;

function consume(ring: SharedArrayBuffer, control: Int32Array): void {
  const consumer = new RingConsumer(ring);
  const reader = new RecordReader();
  let polled = 0;
  while (Atomics.load(control, STOP_WORD) === 0) {
    const count = consumer.poll(reader.onRecord, POLL_LIMIT);
    if (count === 0) continue;
    polled = (polled + count) | 0;
    Atomics.store(control, POLLED_WORD, polled);
  }
}

if (!isMainThread) {
  parentPort?.postMessage('ready');
  consume(workerData.ring as SharedArrayBuffer, new Int32Array(workerData.control as SharedArrayBuffer));
}
