/** What each scene of stored-scenes-14.ts must do once the rules of this release have begun on its data. */
import { rejects } from 'node:assert';
import { join } from 'node:path';
import * as assert from 'uvu/assert';
import type { Form } from '../../support/habits-13.ts';
import { until } from '../../support/until.ts';
import { runJobs, type Stage } from './stored-scenes.ts';
import { jobsOf, keyIn, QUEUES, type SceneName } from './stored-scenes-14.ts';
import { NEW_RULES as EARLIER } from './stored-scenes-later.ts';

async function promises({ db }: Stage, form: Form): Promise<void> {
  const ann = keyIn(form, 'ann');
  await db.propose(ann, { type: 'promise', how: 'unreplicated' });
  assert.is(await db.propose(ann, { type: 'count' }), 3);
  // That would stop the shard of a plain state.
  if (form !== 'plain')
    await rejects(db.propose(ann, { type: 'promise', how: 'caught' }), { code: 'ERR_SYNOD_MACHINE_BUG' });
}

async function handlers(stage: Stage, form: Form): Promise<void> {
  await promises(stage, form);
  const [{ db }, eve] = [stage, keyIn(form, 'eve')];
  await db.propose(eve, {
    type: 'tell',
    to: 'flo',
    message: { type: 'give', result: { type: 'deposit', amount: 30 } },
  });
  await until(async () => 'returned' in (await db.read(eve, null)));
  const { returned, balance } = await db.read(eve, null);
  assert.equal([returned, balance], [['ERR_SYNOD_MACHINE_FAILED'], 60]);
}

export const NEW_RULES: Record<SceneName, (stage: Stage) => Promise<void>> = {
  handlers: (stage) => handlers(stage, 'sharded'),
  calls: (stage) => handlers(stage, 'partitioned'),
  plain: (stage) => promises(stage, 'plain'),
  async values({ db }) {
    const due = db.index('byDue');
    assert.equal([await due.count(['open'], { to: 5000 }), await due.count(['dated'], { to: '2027-03-13' })], [2, 2]);
    assert.is(await db.index('published').count([]), 2);
  },
  async jobs(stage) {
    const { api, db, stored } = stage;
    const idsIn = async (name: string): Promise<string[]> => {
      const { waiting, failed } = await jobsOf(stage, name);
      return [...waiting, ...failed].map(([id]) => id);
    };
    const before = await Promise.all(QUEUES.map(idsIn));
    // The jobs of 0.14 have no owner, so a restore neither deletes nor repeats them.
    await db.restorePartition('acme', join(stored, 'tenant-1.synod'));
    assert.is(await db.propose('{acme}bob', { type: 'count' }), 2);
    assert.equal(await Promise.all(QUEUES.map(idsIn)), before);
    const failed = api.queue(db, 'failed');
    const [first, second] = (
      await Array.fromAsync<{ id: string; value: string; group?: string }>(failed.failed())
    ).filter(({ group }) => group);
    assert.ok((await failed.retry(first.id)) && (await failed.remove(second.id)));
    assert.equal((await runJobs(stage, 'failed')).sort(), [first.value, second.value.replace(/1$/, '2')].sort());
  },
  async held({ api, db }) {
    const failed = api.failedMessages(db);
    for await (const { id } of failed.list()) await failed.remove(id);
    await until(async () => 'release' in (await db.read('cy', null)));
    assert.equal(await db.read('cy', null), { release: [30] });
  },
  async store({ api, db }) {
    assert.is(await api.kv(db).increment('sum', 1), 7);
  },
  async downtime({ api, db }) {
    assert.ok((await api.kv(db).ttl('lasting 1')) < Number.POSITIVE_INFINITY);
  },
  async idle({ api, db }) {
    assert.is(await api.kv(db).increment('rounds', 1), 3);
  },
  ...{ ids: EARLIER.ids, unused: EARLIER.unused },
};
