/** Given to `node --import`, it prints the process's peak resident bytes at its exit. */
import { isMainThread } from 'node:worker_threads';
import { peakResidentBytes } from '../../harness/peak-memory.ts';

if (isMainThread) process.on('exit', () => console.error(`peak ${peakResidentBytes()}`));
