/** The entry point of the thread that writes an `fs` log to a slow disk. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads';
import { type FlushThreadData, serveWrites } from '../src/storage/wal/flush-thread.ts';

serveWrites(parentPort as MessagePort, workerData as FlushThreadData);
