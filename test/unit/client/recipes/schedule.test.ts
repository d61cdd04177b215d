/** A scheduled job runs once per period, whichever process runs it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ScheduledRun, schedule } from '../../../../src/client/recipes/schedule.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const test = suite('client/recipes/schedule');

test('three processes complete each period once, and a failed run is reported and repeated', async () => {
  const cluster = new KvCluster(4);
  const stop = new AbortController();
  const periods: number[] = [];
  const errors: unknown[] = [];
  const work = ({ period }: ScheduledRun): void => {
    if (errors.length === 0) throw new Error('first run');
    if (periods.push(period.getTime()) === 4) stop.abort();
  };
  const onError = (error: unknown): void => void errors.push(error);
  const options = { everyMs: 100, offsetMs: 7, retryMs: 1, onError, signal: stop.signal };
  await Promise.all([1, 2, 3].map(() => schedule(cluster.process(), 'report', work, options)));
  assert.is(errors.length, 1);
  assert.is(new Set(periods).size, periods.length);
  assert.ok(periods.length >= 4 && periods.every((start) => start % 100 === 7));
});

test.run();
