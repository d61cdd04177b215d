/**
 * The consumer thread of the two-thread ring buffer benchmarks. It busy-polls and never sleeps, because the cost of
 * waking a thread is measured separately by the limits suite.
 */
import { isMainThread, parentPort, workerData } from 'node:worker_threads';
import { RingConsumer } from '../../../src/rings/ring.ts';
import { RecordReader } from './ring-records.ts';

/**
 * The index, in the shared control array, at which the consumer thread stores how many records it has read. The count
 * wraps at 32 bits.
 */
export const POLLED_WORD = 0;
/**
 * The index, in the shared control array, of the flag that the producer thread sets to 1 to stop the consumer thread.
 */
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
