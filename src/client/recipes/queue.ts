/**
 * A durable queue that runs each job at least once. The job of a worker that dies or is paused goes to another worker.
 * All keys of a queue are in one shard. A job's place is the suffix that its keys share:
 *
 *   id/<id>          the place; kept for `idsKeptMs` after the job is done
 *   job/<place>      the payload
 *   wait/<place>     { id, attempt }; exists until the job is done or has failed
 *   taken/<place>    renewed by the worker that runs the job
 *   later/<place>    expires when the job is due
 *   failed/<place>   { id, error }
 */

import { type Codec, json } from '../../api/codecs.ts';
import type { ProposeOptions } from '../../api/options.ts';
import { SynodError } from '../../base/errors.ts';
import { checkOptions, invalid } from '../store/check-options.ts';
import type { Host } from '../store/kv-calls.ts';
import { wholeMs } from '../store/operations.ts';
import type { HoldOptions, Store } from '../store/types.ts';
import { recipeStore } from './namespace.ts';
import { QueueWorkers, type TakenJob } from './queue-workers.ts';

export interface QueueOptions<Job> {
  codec?: Codec<Job>;
  /** The number of attempts after which a job counts as failed. Default: 10. */
  attemptsMax?: number;
  /** How long the id of a finished job is remembered, in milliseconds. Default: one day. */
  idsKeptMs?: number;
}

export interface Queue<Job> {
  /** Adds a job, and resolves with its id once it is durable. A known `id` is not added again, so retrying is safe. */
  add(job: Job, options?: ProposeOptions & { id?: string; delayMs?: number }): Promise<string>;
  /**
   * Runs jobs until `signal` is aborted, then finishes those in progress. A job is done when `work` resolves, and is
   * retried after a pause when it rejects.
   */
  process(
    work: (job: TakenJob<Job>) => Promise<void>,
    options?: Partial<HoldOptions> & { concurrency?: number },
  ): Promise<void>;
  status(): Promise<{ waiting: number; taken: number; failed: number }>;
  /** Lists the failed jobs, oldest first. */
  failed(): AsyncIterable<{ id: string; value: Job; error: string }>;
  /** Queues a failed job again with all its attempts. Resolves with false if no failed job has this id. */
  retry(id: string): Promise<boolean>;
  /** Deletes a failed job and frees its id. Resolves with false if no failed job has this id. */
  remove(id: string): Promise<boolean>;
  /** Counts the waiting jobs that are not due yet, because of `delayMs` or the pause after a failure. */
  delayed(): Promise<number>;
}

const ATTEMPTS_MAX = 10;
const IDS_KEPT_MS = 86_400_000;
const TIME_DIGITS = 14;

let placesMade = 0;

/**
 * A job's place starts with the time at which it is due, so that a scan meets ready jobs before delayed ones. Workers
 * order the jobs that they have loaded by revision, not by place.
 */
function newPlace(delayMs: number): string {
  const due = String(Math.min(Date.now() + delayMs, 10 ** TIME_DIGITS - 1)).padStart(TIME_DIGITS, '0');
  placesMade += 1;
  return `${due}-${placesMade.toString(36).padStart(8, '0')}${crypto.randomUUID().slice(-17)}`;
}

/** Defers decoding, so that a payload that cannot be decoded affects only its own job. */
function unread<Job>(codec: Codec<Job>): Codec<unknown> {
  return { encode: (job) => codec.encode(job as Job), decode: (value) => () => codec.decode(value) };
}

export function queue<Job>(host: Host, name: string, options: QueueOptions<Job> = {}): Queue<Job> {
  checkOptions('queue', options);
  const { codec = json, attemptsMax = ATTEMPTS_MAX, idsKeptMs = IDS_KEPT_MS } = options;
  if (!Number.isSafeInteger(attemptsMax) || attemptsMax < 1)
    throw new SynodError('ERR_SYNOD_CONFIG', `attemptsMax is a whole number from 1 on, not ${attemptsMax}.`);
  wholeMs('idsKeptMs', idsKeptMs);
  const line = recipeStore<unknown>(host, 'queue', name, { '': json, 'job/': unread(codec) });
  const { store } = line;
  return {
    async add(job, adding = {}) {
      checkOptions('queue.add', adding);
      const { id = crypto.randomUUID(), delayMs = 0, ...calling } = adding;
      if (id === '' || (typeof id !== 'string' && typeof id !== 'number'))
        throw invalid('id', 'a non-empty string', id);
      const place = newPlace(delayMs === 0 ? 0 : wholeMs('delayMs', delayMs));
      const command = store.atomic().check(`id/${id}`, 'absent').put(`id/${id}`, place).put(`job/${place}`, job);
      if (delayMs !== 0) command.put(`later/${place}`, 0, { ttlMs: delayMs });
      await command.put(`wait/${place}`, { id, attempt: 0 }).commit(calling);
      return id;
    },
    async process(work, working = {}) {
      checkOptions('queue.process', working);
      const { concurrency = 1, ...holding } = working;
      if (!Number.isSafeInteger(concurrency) || concurrency < 1)
        throw new SynodError('ERR_SYNOD_CONFIG', `concurrency is a whole number from 1 on, not ${concurrency}.`);
      if (typeof work !== 'function')
        throw new SynodError('ERR_SYNOD_CONFIG', 'A queue is processed by a function, which gets one job at a time.');
      await new QueueWorkers(
        line,
        { attemptsMax, idsKeptMs, decode: (value) => codec.decode(value) },
        work,
        holding,
      ).run(concurrency);
    },
    async status() {
      const counts = ['wait/', 'taken/', 'failed/'].map((kind) => store.count(kind));
      const [waiting, taken, failed] = (await Promise.all(counts)) as [number, number, number];
      return { waiting: Math.max(0, waiting - taken), taken, failed };
    },
    failed: () => failedJobs<Job>(store),
    delayed: () => store.count('later/'),
    async remove(id) {
      const place = (await store.get(`id/${id}`))?.value;
      const command = store.atomic().check(`failed/${place}`, 'present').delete(`failed/${place}`);
      return (await command.delete(`job/${place}`).delete(`id/${id}`).commit()).ok;
    },
    async retry(id) {
      const place = (await store.get(`id/${id}`))?.value;
      const command = store.atomic().check(`failed/${place}`, 'present').delete(`failed/${place}`);
      return (await command.put(`wait/${place}`, { id, attempt: 0 }).commit()).ok;
    },
  };
}

async function* failedJobs<Job>(
  store: Store<{ [key: string]: unknown }>,
): AsyncGenerator<{ id: string; value: Job; error: string }> {
  for await (const { key, value } of store.list('failed/')) {
    const { id, error } = value as { id: string; error: string };
    const job = await store.get(key.replace('failed/', 'job/'));
    if (job === undefined) continue;
    const read = job.value as () => Job;
    yield {
      id,
      error,
      get value() {
        return read();
      },
    };
  }
}
