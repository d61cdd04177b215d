/** A job of a group is repeated until it succeeds, and the shard counts the groups that are stuck. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Verdict } from '../../../../src/api/status/overview.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import type { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { sumStuckGroups, withJobs } from '../../../../src/server/monitor/job-health.ts';
import { kv } from '../../../../src/store/open.ts';
import { JobClaims } from '../../../../src/store/recipes/job-claims.ts';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { type QueueOptions, queue } from '../../../../src/store/recipes/queue.ts';
import { retryJob, troubledJobs } from '../../../../src/store/recipes/troubled-jobs.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const [PAUSE_MS, CLAIM_MS] = [600_000, 1e9];

class Scene {
  readonly cluster = new KvCluster().logRules(LATEST_LEVEL);
  readonly host = this.cluster.process();

  /** Runs a whole sweep, `limit` groups at a time. */
  stuck(limit = 1000): number {
    const machine = this.cluster.machines[0] as KvMachine;
    for (let i = 0; i < 200; i++) machine.countStuckGroups(limit);
    return machine.countStuckGroups(limit);
  }

  /** Claims all free jobs, and lets their claims expire. */
  async crash(name: string, times: number): Promise<void> {
    for (let i = 0; i < times; i++) {
      const { claims } = await new JobClaims(recipeStore(this.host, 'queue', name), 60_000).claim(1000);
      for (const { hold } of claims) hold.settle();
      this.cluster.advance(61_000);
    }
  }

  /** Runs a consumer that throws in a job's first `failures` attempts, until no job waits or the first has failed. */
  async consume(failures: number, options: QueueOptions<string> = {}): Promise<string[]> {
    const [jobs, stop] = [queue<string>(this.host, 'archive', options), new AbortController()];
    const runs: string[] = [];
    const work = ({ value, attempt }: { value: string; attempt: number }): void => {
      runs.push(`${value}${attempt}`);
      if (value === 'a' && attempt <= failures) throw new Error('away');
    };
    const working = jobs.process(work, { signal: stop.signal, ttlMs: CLAIM_MS, onError() {} });
    await until(async () => {
      if ((await jobs.delayed()) > 0) this.cluster.advance(PAUSE_MS);
      const { failed, taken, waiting } = await jobs.status();
      return failed > 0 || taken + waiting === 0;
    });
    stop.abort();
    await working;
    return runs;
  }
}

async function sceneOf(adding: { group?: string }): Promise<Scene> {
  const scene = new Scene();
  for (const id of adding.group === undefined ? 'a' : 'ab')
    await queue(scene.host, 'archive').add(id, { id, ...adding });
  return scene;
}

const test = suite('store/recipes/queue stuck groups');

test('a job of a group is repeated beyond ten attempts, and its group then continues', async () => {
  const scene = await sceneOf({ group: 'ann' });
  const runs = await scene.consume(25);
  assert.equal([runs.length, runs.slice(-2), scene.stuck()], [27, ['a26', 'b1'], 0]);
});

test('a job without a group still fails after ten attempts, and holds up nothing', async () => {
  const scene = await sceneOf({});
  assert.equal([(await scene.consume(25)).at(-1), scene.stuck()], ['a10', 0]);
});

test('attemptsMax still limits a job of a group, which is then stuck', async () => {
  for (const attemptsMax of [2, 10, 12]) {
    const scene = await sceneOf({ group: 'ann' });
    assert.equal([(await scene.consume(25, { attemptsMax })).at(-1), scene.stuck()], [`a${attemptsMax}`, 1]);
  }
});

test('a job of a group fails after ten lost claims in a row, but not after nine', async () => {
  const results = [];
  for (const losses of [9, 10]) {
    const scene = await sceneOf({ group: 'ann' });
    await scene.crash('archive', losses);
    results.push([(await scene.consume(12)).at(-1), scene.stuck()]);
  }
  assert.equal(results, [
    ['b1', 0],
    [undefined, 1],
  ]);
});

test('a repeating job without an error does not blame a full state, and a retry does not copy it', async () => {
  const scene = await sceneOf({ group: 'ann' });
  await scene.crash('archive', 9);
  const { claims } = await new JobClaims(recipeStore(scene.host, 'queue', 'archive'), CLAIM_MS).claim(2);
  assert.ok(await retryJob(scene.host, 'archive', 'a'));
  const further = await new JobClaims(recipeStore(scene.host, 'queue', 'archive'), CLAIM_MS).claim(2);
  for (const { hold } of [...claims, ...further.claims]) hold.settle();
  const [{ state, error }] = await Array.fromAsync(troubledJobs(scene.host));
  assert.equal([claims.length, further.claims.length, state], [1, 0, 'repeating']);
  assert.match(error, 'no error is recorded');
});

test('the count and the listing agree on the groups whose first job has had ten attempts, among other keys', async () => {
  const name = fc.constantFrom('a', 'a\x01', 'ab', 'line/', 'é'.repeat(200));
  const group = fc.constantFrom(undefined, 'a', 'a\x01', 'ab', 'r', 'é'.repeat(128));
  const queues = fc.uniqueArray(fc.tuple(name, fc.array(group, { maxLength: 8 }), fc.constantFrom(0, 9, 10, 11)), {
    selector: ([one]) => one,
  });
  const property = fc.asyncProperty(queues, fc.integer({ min: 1, max: 5 }), async (all, limit) => {
    const scene = new Scene();
    await kv(scene.host).put('queue', 'x');
    await recipeStore(scene.host, 'rate', 'a').store.put('line/x', 1);
    let expected = 0;
    for (const [queueName, groups, losses] of all) {
      for (const one of groups) await queue(scene.host, queueName).add(0, one === undefined ? {} : { group: one });
      await scene.crash(queueName, losses);
      if (losses >= 10) expected += new Set(groups.filter(Boolean)).size;
    }
    assert.equal([scene.stuck(limit), (await Array.fromAsync(troubledJobs(scene.host))).length], [expected, expected]);
  });
  await fc.assert(property, { numRuns: 25 });
});

test('a count is behind until a whole sweep has seen the latest change', async () => {
  const scene = new Scene();
  const machine = scene.cluster.machines[0] as KvMachine;
  const jobs = queue(scene.host, 'archive');
  for (const group of 'abcdef') await jobs.add(0, { group });
  machine.countStuckGroups(4);
  await scene.crash('archive', 10);
  let count = 0;
  for (let calls = 0; calls < 20 && machine.isGroupCountBehind(); calls++) count = machine.countStuckGroups(1);
  assert.equal([count, machine.isGroupCountBehind()], [6, false]);
});

test('the health summary warns of stuck groups', () => {
  const healthy = { level: 'ok', title: 'Healthy', problems: [] } as unknown as Verdict;
  const titleOf = (...counts: number[]): string =>
    withJobs(healthy, sumStuckGroups(counts.map((stuckGroups) => ({ stuckGroups }))).stuckGroups, 0).title;
  assert.equal(
    [titleOf(0, 0), titleOf(0, 1), titleOf(2, 1)],
    ['Healthy', 'Serving, 1 group of jobs is stuck', 'Serving, 3 groups of jobs are stuck'],
  );
});

test.run();
