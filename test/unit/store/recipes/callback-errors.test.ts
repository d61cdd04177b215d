/** Tests that the errors of jobs and schedules are visible. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { summarize } from '../../../../src/store/recipes/callback-errors.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import { schedule } from '../../../../src/store/recipes/schedule.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { processWarningsOf } from '../../../support/process-warnings.ts';

function fetchReport(): never {
  throw new Error('fetch failed', { cause: new Error('connection refused') });
}

/** Runs `count` jobs that fail, and returns the errors that the queue has stored. */
async function failJobs(count: number, options: object): Promise<string[]> {
  const mails = queue<number>(new KvCluster().process(), 'mails', { attemptsMax: 1 });
  for (let n = 1; n <= count; n++) await mails.add(n, { id: `job-${n}` });
  const stop = new AbortController();
  await mails.process(
    async ({ value }) => {
      if (value === count) stop.abort();
      fetchReport();
    },
    { ...options, signal: stop.signal },
  );
  const errors = [];
  for await (const { error } of mails.failed()) errors.push(error);
  return errors;
}

const test = suite('store/recipes/callback-errors');

test('a summary keeps the causes of an error and the fields of any other value', () => {
  const cyclic = new Error('again');
  cyclic.cause = cyclic;
  const thrown = [
    new AggregateError([new Error('v4'), new Error('v6')]),
    { status: 503, message: 'busy' },
    'text',
    cyclic,
  ];
  assert.equal(
    thrown.map((one) => summarize(one)),
    ['AggregateError: v4; v6', "{ status: 503, message: 'busy' }", 'text', 'again'],
  );
});

test('onError receives the error of each job, and the queue stores its cause', async () => {
  const seen: unknown[] = [];
  const onError = (error: Error, job: object) => seen.push([error.message, job]);
  const warnings = await processWarningsOf(async () =>
    assert.equal(await failJobs(2, { onError }), Array(2).fill('fetch failed: connection refused')),
  );
  assert.equal(
    seen,
    [1, 2].map((n) => ['fetch failed', { id: `job-${n}`, attempt: 1 }]),
  );
  assert.equal(warnings, []);
  assert.is(await codeOf(failJobs(1, { onError: 5 })), 'ERR_SYNOD_CONFIG');
});

test('a throw in onError becomes a warning, and the workers go on', async () => {
  const warnings = await processWarningsOf(async () =>
    assert.is((await failJobs(3, { onError: fetchReport })).length, 3),
  );
  assert.equal(
    warnings.map((text) => /so did onError/.test(text)),
    [true],
  );
});

test('by default, one warning has the name, the stack and the cause of a repeated error', async () => {
  const stop = new AbortController();
  let runs = 0;
  const work = (): void => {
    if (++runs === 3) stop.abort();
    fetchReport();
  };
  const warnings = await processWarningsOf(async () => {
    await failJobs(5, {});
    await schedule(new KvCluster().process(), 'nightly', work, { everyMs: 2 ** 50, retryMs: 1, signal: stop.signal });
  });
  assert.is(warnings.length, 2);
  assert.match(warnings[0], /'mails'.*at fetchReport.*connection refused/s);
  assert.match(warnings[1], /'nightly'.*at fetchReport.*connection refused/s);
});

test.run();
