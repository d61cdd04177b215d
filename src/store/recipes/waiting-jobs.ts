/** Lists the jobs of a queue that no worker has and that have not failed. queue.ts describes their keys. */

import type { SynodError } from '../../base/errors.ts';
import { readUtf8 } from '../../base/utf8.ts';
import { commandWriter } from '../../wire/kv/command-writer.ts';
import { type ItemResult, readAtomic } from '../../wire/kv/decode.ts';
import { item } from '../../wire/kv/encode.ts';
import { PARKED_DELAYED, PARKED_TAKEN } from '../../wire/kv/layout.ts';
import { parkedKey } from '../../wire/kv/reserved-keys.ts';
import { KV_OK } from '../../wire/kv/single-key.ts';
import type { Waiting } from './job-claims.ts';
import type { RecipeStore } from './namespace.ts';

/** A job, as a queue's `waiting` lists it. */
export interface WaitingJob<Job> {
  /** The job's id, for `cancel`. */
  id: string;
  /** The job as it was added. */
  value: Job;
  /** Absent if the job has no group. */
  group?: string;
}

/** The states of this many jobs are read together, or of fewer if their payloads are large or `payloadBytesMax` is low. */
const PAGE_JOBS = 64;

export async function* waitingJobs<Job>(recipe: RecipeStore<unknown>): AsyncGenerator<WaitingJob<Job>> {
  const { calls, handle, name } = recipe;
  const [range] = handle.keys.ranges('job/');
  const options = handle.checked('count', undefined);
  for (let { from } = range, limit = PAGE_JOBS, hasMore = true; hasMore;) {
    const page = await calls.range(name, { from, to: range.to, limit }, options);
    if (page.entries.length === 0) return;
    const keys = page.entries.map(({ key }) => handle.keys.decode(key) as string);
    const reads = keys.map((key) => stateReads(recipe, key.slice('job/'.length)));
    let results: ItemResult[];
    try {
      ({ results } = await calls.query(name, () => commandWriter.atomic([], reads.flat(), []), readAtomic, options));
    } catch (error) {
      if ((error as SynodError).code !== 'ERR_SYNOD_PAYLOAD_TOO_LARGE' || keys.length === 1) throw error;
      limit = keys.length >> 1;
      continue;
    }
    for (const [at, { value }] of page.entries.entries()) {
      const job = describe(results.splice(0, reads[at].length));
      if (job === undefined) continue;
      const read = handle.codecOf(keys[at]).decode(value) as () => Job;
      yield {
        ...job,
        get value() {
          return read();
        },
      };
    }
    from = Buffer.concat([page.entries[keys.length - 1].key, Uint8Array.of(0)]);
    hasMore = page.hasMore;
  }
}

function stateReads({ handle: { keys } }: RecipeStore<unknown>, place: string) {
  const wait = keys.encode(`wait/${place}`);
  const busy = [parkedKey(PARKED_TAKEN, wait), keys.encode(`taken/${place}`), keys.encode(`failed/${place}`)];
  const waiting = [keys.encode(`group/${place}`), wait, parkedKey(PARKED_DELAYED, wait)];
  return [...waiting.map(item.get), ...busy.map(item.inspect)];
}

function describe([member, free, delayed, ...busy]: ItemResult[]): Omit<WaitingJob<never>, 'value'> | undefined {
  const found = [member, free, delayed].find(({ status }) => status === KV_OK);
  if (found === undefined || busy.some(({ status }) => status === KV_OK)) return undefined;
  const text = readUtf8(found.value);
  const groupEnd = text.indexOf('\0');
  const { id } = JSON.parse(text.slice(groupEnd + 1)) as Waiting;
  return groupEnd < 0 ? { id } : { id, group: text.slice(0, groupEnd) };
}
