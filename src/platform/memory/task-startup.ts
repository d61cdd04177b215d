/**
 * How a long task begins, as its supervisor sees it in the worker block.
 *
 *   begin: nobody else owns the rings (S22) ─▶ modules and addon are loaded ─▶ still wanted? ─▶ LOADED: the thread may be ended from here on
 *
 * A thread that is ended while it loads modules or the addon takes the whole process with it.
 */
import { threadId } from 'node:worker_threads';
import { SynodError } from '../../base/errors.ts';
import { WORKER_LOADED_WORD, WORKER_OWNER_WORD, WORKER_THREAD_ID_WORD } from './layout.ts';

/** The owner word is an assertion: the supervisor wrote our epoch before it started us, and nobody else runs on these rings (S22). */
export function beginTask(words: Int32Array, epoch: number): void {
  checkOwner(words, epoch);
  Atomics.store(words, WORKER_THREAD_ID_WORD, threadId);
}

/** Everything is loaded. Throws where the task was given up meanwhile: before it opens anything. */
export function noteLoaded(words: Int32Array, epoch: number): void {
  checkOwner(words, epoch);
  Atomics.store(words, WORKER_LOADED_WORD, 1);
}

function checkOwner(words: Int32Array, epoch: number): void {
  if (Atomics.load(words, WORKER_OWNER_WORD) !== epoch) {
    throw new SynodError('ERR_SYNOD_INVARIANT', 'Another task owns the rings of this worker, or none.');
  }
}
