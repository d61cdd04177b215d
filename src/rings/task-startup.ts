/**
 * The startup steps that a worker task reports to its supervisor through the worker block.
 *
 *   check ownership of the rings (S22) ─▶ load modules and addon ─▶ check again ─▶ LOADED
 *
 * The supervisor must not terminate a thread before LOADED, because terminating it while it loads modules or the addon
 * crashes the whole process.
 */
import { threadId } from 'node:worker_threads';
import { SynodError } from '../base/errors.ts';
import { WORKER_LOADED_WORD, WORKER_OWNER_WORD, WORKER_THREAD_ID_WORD } from './layout.ts';

/**
 * Checks that this run of the worker is the one that may use the worker's shared ring buffers (rule S22), and records
 * its thread id. `epoch` numbers the run, and must equal the number that the supervisor wrote to shared memory before
 * starting it.
 */
export function beginTask(words: Int32Array, epoch: number): void {
  checkOwner(words, epoch);
  Atomics.store(words, WORKER_THREAD_ID_WORD, threadId);
}

/**
 * Tells the supervisor that this run of the worker has loaded its modules. If the supervisor has abandoned the run
 * meanwhile, this function throws, so that the run does not go on to open files or connections.
 */
export function noteLoaded(words: Int32Array, epoch: number): void {
  checkOwner(words, epoch);
  Atomics.store(words, WORKER_LOADED_WORD, 1);
}

function checkOwner(words: Int32Array, epoch: number): void {
  if (Atomics.load(words, WORKER_OWNER_WORD) !== epoch) {
    throw new SynodError('ERR_SYNOD_INVARIANT', 'This task does not own the rings of its worker.');
  }
}
