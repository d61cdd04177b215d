/**
 * Durable jobs, each done at least once: a worker that dies or is paused leaves its job to another. All keys of a queue lie in one shard:
 *
 *   id/<id>        the job's place: known for as long as the job is there, and a while after it was done
 *   job/<place>    what it is                 wait/<place>   { id, attempt }, in the order of adding
 *   taken/<place>  held by its worker         later/<place>  vanishes when the job may be taken         failed/<place>   { id, error }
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
  /** Tries until a job is put aside; 10 where nothing is said. */
  attemptsMax?: number;
  /** How long the `id` of a job that is done is remembered; a day where nothing is said. */
  idsKeptMs?: number;
}

export interface Queue<Job> {
  /** Resolves once it is durable. A job whose `id` is known is not added again: so a repeated call is safe. */
  add(job: Job, options?: ProposeOptions & { id?: string; delayMs?: number }): Promise<string>;
  /** Works until `signal`, then finishes what it has. A job is done when `work` resolves, and comes again later when it rejects. */
  process(
    work: (job: TakenJob<Job>) => Promise<void>,
    options?: Partial<HoldOptions> & { concurrency?: number },
  ): Promise<void>;
  status(): Promise<{ waiting: number; taken: number; failed: number }>;
  /** Jobs put aside, oldest first. */
  failed(): AsyncIterable<{ id: string; value: Job; error: string }>;
  /** Gives a job that was put aside its tries again. */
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

/** A job is read where it is worked on, so that one that cannot be read fails alone. */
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
