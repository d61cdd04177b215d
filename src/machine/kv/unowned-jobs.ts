/**
 * Counts the jobs that a machine has added before OWNED_JOBS_FROM, which a restore must leave (wire/kv/job-owners). They
 * precede the first job with an owner, so the rest of a queue is skipped.
 */

import { KEY_BYTES_MAX } from '../../base/limits.ts';
import { isOfMachine, type JobKey, QUEUES, queueKey, readJobKey } from '../../wire/kv/job-owners.ts';
import { PARKED_DELAYED, PARKED_TAKEN } from '../../wire/kv/layout.ts';
import { OPERATION_BYTES } from '../../wire/kv/message-commands.ts';
import { encodeNumbers } from '../../wire/kv/message-format.ts';
import { parkedKey } from '../../wire/kv/reserved-keys.ts';
import type { KvHashTable } from './hash-table.ts';
import { blocksWith, findKey, keyOfBlock, valueOfBlock } from './key-walk.ts';

/** The jobs and queues that one query examines, which takes a few milliseconds. */
export const COUNTED_PER_QUERY = 500;
const NOTHING = new Uint8Array(0);
const JOBS = Buffer.from('\0job/');

/** Returns what follows the outcome in the reply to the OP_UNOWNED_JOBS in `bytes[from, to)`. */
export function answerUnownedJobs(store: KvHashTable, bytes: Uint8Array, from: number, to: number): Uint8Array {
  const { count, next = NOTHING } = countUnownedJobs(store, bytes.subarray(from + OPERATION_BYTES, to));
  return Buffer.concat([new Uint8Array(OPERATION_BYTES - 1), encodeNumbers(count), next]);
}

/** Counts from the key `first` on. `next` is the key with which to go on, if any is left. */
function countUnownedJobs(store: KvHashTable, first: Uint8Array): { count: number; next?: Uint8Array } {
  let [count, next] = [0, Buffer.compare(first, QUEUES) < 0 ? QUEUES : first];
  for (let left = COUNTED_PER_QUERY; left > 0; left--) {
    const [block] = blocksWith(store, QUEUES, next.subarray(0, KEY_BYTES_MAX + 1));
    if (block === undefined) return { count };
    const key = keyOfBlock(store, block);
    const job = readJobKey(key);
    const nameEnd = key.indexOf(0, QUEUES.length);
    const jobs = Buffer.concat([key.subarray(0, nameEnd), JOBS]);
    if (job?.kind === 'job' && findKey(store, queueKey(job.queue, `from/${job.place}`)) === 0) {
      count += Number(hasMachineId(store, job));
      next = Uint8Array.of(...key, 0);
    } else if (nameEnd < 0) next = Uint8Array.of(...key, 0);
    else next = Buffer.compare(key, jobs) < 0 ? jobs : Uint8Array.of(...key.subarray(0, nameEnd), 1);
  }
  return { count, next };
}

function hasMachineId(store: KvHashTable, { queue, place }: JobKey): boolean {
  const [wait, ...others] = ['wait', 'group', 'failed'].map((kind) => queueKey(queue, `${kind}/${place}`));
  const state = Iterator.from([wait, ...others, parkedKey(PARKED_DELAYED, wait), parkedKey(PARKED_TAKEN, wait)])
    .map((key) => findKey(store, key))
    .find((block) => block !== 0);
  return state !== undefined && isOfMachine(valueOfBlock(store, state));
}
