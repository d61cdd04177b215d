/** Gives the jobs of `synod failed` ids that name their queue, and that can be pasted into a shell. */
import { unescape as percentDecode, escape as percentEncode } from 'node:querystring';
import type { Host } from '../../store/kv-calls.ts';
import { removeJob, retryJob, type TroubledJob, troubledJobs } from '../../store/recipes/troubled-jobs.ts';
import { showingCodec } from '../args/machine-values.ts';

/** `jobId` is the id within the queue. */
export type FailedJob = Omit<TroubledJob, 'value'> & { jobId: string; value: unknown };

export interface FailedJobs {
  list(): AsyncIterable<FailedJob>;
  retry(id: string): Promise<boolean>;
  remove(id: string): Promise<boolean>;
}

export const JOB_ID = /^job:[^:]+:[^:]+$/;

const quote = (text: string): string =>
  percentEncode(text).replace(/[!'()*~]/g, (mark) => `%${Buffer.from(mark).toString('hex')}`);

function partsOf(id: string): [queue: string, jobId: string] {
  const [, queue, jobId] = id.split(':');
  return [percentDecode(queue), percentDecode(jobId)];
}

export function failedJobs(host: Host): FailedJobs {
  // A queue does not store its codec. Bytes that are not JSON are shown as they are.
  const { decode } = showingCodec('json');
  return {
    async *list() {
      for await (const job of troubledJobs(host))
        yield { ...job, id: `job:${quote(job.queue)}:${quote(job.id)}`, jobId: job.id, value: decode(job.value) };
    },
    retry: (id) => retryJob(host, ...partsOf(id)),
    remove: (id) => removeJob(host, ...partsOf(id)),
  };
}
