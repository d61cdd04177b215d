/** What `restorePartition` does to the queues, as their users see it. unit/machine/restored-jobs has the steps. */
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { combineMachines, defineMachine } from '../../../src/index.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const HOUR_MS = 3_600_000;
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const entity = defineMachine({
  state: 'store',
  apply(state, { job, to = 'mail', ...options }: Any, { enqueue }) {
    state.put('last', job);
    return enqueue(to, job, options);
  },
  query: () => null,
});
const machine = combineMachines({ name: 'app', version: 1, transactions: 'partitioned', kinds: { '': entity } });

async function open(shards = 3) {
  const scratch = new MachineModules();
  const db: Any = await openTestCluster({ machine, shards, timeoutMs: 120_000, logger });
  const mail = queue<string>(db, 'mail', { attemptsMax: 1 });
  let backups = 0;
  return {
    db,
    mail,
    /** The job's first letter names its partition. */
    async add(job: string, options = {}): Promise<string> {
      const id = await db.propose(`{${job[0]}}k`, { job, ...options });
      await db.delivered();
      return id;
    },
    async backUp(): Promise<string> {
      const file = join(scratch.root, `${backups++}`);
      await db.backup(file);
      return file;
    },
    waiting: async (name = 'mail') => (await Array.fromAsync(queue(db, name).waiting())).map(({ value }) => value),
    /** Runs `count` attempts, and returns their jobs. */
    async run(count: number, work: (job: Any) => unknown = () => {}): Promise<Any[]> {
      const [stop, jobs, errors] = [new AbortController(), [] as Any[], [] as Any[]];
      const attempt = (job: Any): unknown => {
        if (jobs.push(job) === count) stop.abort();
        return work(job);
      };
      await mail.process(attempt, { signal: stop.signal, ttlMs: HOUR_MS, onError: (error) => errors.push(error) });
      return Object.assign(jobs, { errors });
    },
    async [Symbol.asyncDispose]() {
      await db.close();
      scratch[Symbol.dispose]();
    },
  };
}

const valuesOf = (jobs: Any[]): string[] => jobs.map(({ value }) => value);
const fail = (): never => {
  throw new Error('declined');
};
const test = suite('integration: the jobs of a restored partition');

test('a job that is enqueued just before a drop still runs', async () => {
  await using app = await open();
  await Promise.all([app.db.propose('{a}k', { job: 'a farewell' }), app.db.dropPartition('a')]);
  assert.equal(valuesOf(await app.run(1)), ['a farewell']);
});

test("other tenants' jobs and those of queue.add stay in their order, also in a shared group", async () => {
  await using app = await open();
  await app.add('a0', { to: 'other' });
  const file = await app.backUp();
  for (const job of ['a1', 'b1', 'a2', 'b2']) await app.add(job, { group: 'shared' });
  await app.mail.add('plain', { group: 'shared' });
  await app.add('b3');
  await app.db.restorePartition('a', file);
  const others = (await app.run((await app.waiting()).length)).filter(({ value }) => value[0] !== 'a');
  assert.equal(valuesOf(others), ['b1', 'b2', 'plain', 'b3']);
});

test('a job that runs at the switch can finish, and its consumer goes on', async () => {
  await using app = await open();
  await app.add('a0', { to: 'other' });
  const file = await app.backUp();
  for (const job of ['a1', 'b1']) await app.add(job, { group: 'shared' });
  const ran = await app.run(2, ({ value }) => value === 'a1' && app.db.restorePartition('a', file));
  assert.equal([valuesOf(ran), await app.mail.status()], [['a1', 'b1'], { waiting: 0, taken: 0, failed: 0 }]);
});

test('a backup that has only the jobs of a dropped partition is refused', async () => {
  await using app = await open();
  await app.add('a1');
  await app.db.dropPartition('a');
  const file = await app.backUp();
  await app.add('a2');
  const code = await app.db.restorePartition('a', file).catch((error: Any) => error.code);
  assert.equal([code, await app.waiting()], ['ERR_SYNOD_BACKUP', ['a1', 'a2']]);
});

test("a restore deletes the later jobs, and brings back the backup's in their order and with their ids", async () => {
  await using app = await open();
  const ids = [await app.add('a1', { group: 'g' }), await app.add('a2', { group: 'g' }), await app.add('a3')];
  const queues = ['q1', 'q2', 'q3', 'q4', '{a}q'];
  for (const to of queues) await app.add('a kept', { to });
  const file = await app.backUp();
  await app.run(1);
  for (const to of ['mail', ...queues]) await app.add('a undone', { to });
  for (const _repetition of [1, 2]) {
    const { jobs, unownedJobs } = await app.db.restorePartition('a', file);
    assert.equal([jobs, unownedJobs], [8, { inBackup: 0, inQueues: 0 }]);
  }
  for (const name of queues) assert.equal(await app.waiting(name), ['a kept']);
  await app.add('a4', { group: 'g' });
  const ran = await app.run(4);
  assert.equal(valuesOf(ran).toSorted(), ['a1', 'a2', 'a3', 'a4']);
  assert.equal(
    valuesOf(ran).filter((value) => value !== 'a3'),
    ['a1', 'a2', 'a4'],
  );
  assert.equal(
    ['a1', 'a2', 'a3'].map((value) => ran.find((job) => job.value === value).id),
    ids,
  );
});

test('failed, claimed and delayed jobs come back as from a restore of the cluster, and later ones go', async () => {
  await using app = await open();
  const failed = await app.add('a failed', { group: 'g' });
  await app.add('a blocked', { group: 'g' });
  await app.run(1, fail);
  await app.add('a delayed', { delayMs: 3 * HOUR_MS });
  await app.add('a delayed in its group', { delayMs: 3 * HOUR_MS, group: 'h' });
  await app.add('a overdue', { delayMs: HOUR_MS });
  await app.add('a claimed');
  let file = '';
  await app.run(1, async () => (file = await app.backUp()));
  await app.add('a later failed');
  await app.run(1, fail);
  await app.add('a later delayed', { delayMs: 3 * HOUR_MS });
  await app.db.advance(2 * HOUR_MS);
  await app.db.restorePartition('a', file);
  assert.equal(
    (await Array.fromAsync(app.mail.failed())).map(({ id, value, error, group }) => [id, value, error, group]),
    [[failed, 'a failed', 'declined', 'g']],
  );
  assert.equal(await app.waiting(), ['a blocked', 'a delayed', 'a delayed in its group', 'a overdue', 'a claimed']);
  assert.is(await app.mail.delayed(), 2);
  const attempts: unknown[] = [];
  const stop = new AbortController();
  const done = queue(app.db, 'mail').process(({ value, attempt }) => attempts.push([value, attempt]), {
    signal: stop.signal,
  });
  await until(() => attempts.length === 2);
  assert.is(await app.mail.retry(failed), true);
  await until(() => attempts.length === 4);
  await app.db.advance(HOUR_MS);
  await until(() => attempts.length === 6);
  stop.abort();
  await done;
  assert.equal(attempts.slice(0, 4), [
    ['a overdue', 1],
    ['a claimed', 2],
    ['a failed', 1],
    ['a blocked', 1],
  ]);
});

test("a failed job that comes back behind another tenant's job in its group waits, and runs again", async () => {
  await using app = await open();
  for (const job of ['a1', 'b1']) await app.add(job, { group: 'shared' });
  await app.run(1, fail);
  await app.db.restorePartition('a', await app.backUp());
  assert.equal([(await app.mail.status()).failed, valuesOf(await app.run(2))], [0, ['b1', 'a1']]);
});

test('a job of the backup that runs at the switch runs again, and the first run leaves it alone', async () => {
  await using app = await open();
  const id = await app.add('a1');
  const file = await app.backUp();
  const { errors } = (await app.run(1, () => app.db.restorePartition('a', file))) as Any;
  assert.equal([errors.map(({ code }: Any) => code), await app.waiting()], [['ERR_SYNOD_LOST'], ['a1']]);
  assert.is(await app.mail.cancel(id), true);
});

test('after a move to another cluster, the jobs are in both', async () => {
  await using source = await open(3);
  await using target = await open(2);
  const id = await source.add('a1');
  await source.add('b1');
  await target.add('c1');
  await target.db.restorePartition('a', await source.backUp());
  assert.equal(await source.waiting(), ['a1', 'b1']);
  const ran = await target.run(2);
  assert.equal([valuesOf(ran), ran[1].id], [['c1', 'a1'], id]);
});

test.run();
