/** What each scene of stored-scenes.ts must do once the rules of this release have begun on its data. */
import { rejects } from 'node:assert';
import * as assert from 'uvu/assert';
import type { FailedTimer } from '../../../src/index.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { readInfo } from '../../../src/wire/kv/decode.ts';
import { encodeInfo } from '../../../src/wire/kv/encode.ts';
import { KV_VERSION_LATEST } from '../../../src/wire/kv/layout.ts';
import { type Form, outcomesOf } from '../../support/habits-13.ts';
import { until } from '../../support/until.ts';
import { CRON, callRaw, outcomeOf, runJobs, type SceneName, type Stage } from './stored-scenes.ts';

/** Returns a key of each shard. */
function keysOf({ db }: Stage): string[] {
  const keys = new Map<number, string>();
  for (let n = 0; keys.size < db.status().shards.length; n++) keys.set(db.shardOf(`key ${n}`), `key ${n}`);
  return [...keys.values()];
}

async function assertLatestStores(stage: Stage): Promise<void> {
  for (const key of keysOf(stage))
    assert.is(readInfo(await KvCalls.of(stage.db).read(key, encodeInfo())).version, KV_VERSION_LATEST, key);
}

async function rawDeletionsTakeRevisions(stage: Stage): Promise<void> {
  const { kv } = stage.api;
  for (const key of keysOf(stage)) {
    const [, first] = await callRaw(stage, key, kv.put(key, 'first'));
    await callRaw(stage, key, kv.delete(key));
    assert.equal(await callRaw(stage, key, kv.put(key, 'second')), ['ok', first + 2, undefined]);
  }
  await assertLatestStores(stage);
}

async function assertNewOutcomes({ db }: Stage, form: Form): Promise<void> {
  for (const [command, expected] of outcomesOf(form)) {
    const { code = 'ok' } = (await outcomeOf(db.propose('gus', command))) as { code?: string };
    assert.is(code, expected, JSON.stringify(command));
  }
}

async function errors(stage: Stage, form: Form): Promise<void> {
  const { api, db } = stage;
  // The array sorts as null, and the order without a title is left out.
  assert.equal([await db.index('byStatus').count([]), await db.index('byStatus').count([null])], [4, 2]);
  await assertNewOutcomes(stage, form);
  assert.equal((await db.read('gus', null)).local, [[9, '09']]);
  assert.is(await db.propose('ann', { type: 'count' }), 3);
  await rejects(db.propose('ann😀'.slice(0, 4), { type: 'count' }), { code: 'ERR_SYNOD_KEY' });
  const codec = form === 'structured' ? api.structured : api.json;
  // A timer that a caught rejection has failed runs again, and its promise is now a bug.
  const timers = api.failedTimers(db, codec);
  const caught = async (): Promise<FailedTimer<unknown>[]> =>
    (await Array.fromAsync<FailedTimer<unknown>>(timers.list())).filter(
      ({ key, name }) => key === 'cy' && name.startsWith('caught'),
    );
  const stored = await caught();
  assert.is(stored.length, 2);
  for (const { id } of stored) assert.ok(await timers.retry(id));
  const hasFailedAgain = ({ failedAt, error }: FailedTimer<unknown>): boolean =>
    error.code === 'ERR_SYNOD_MACHINE_FAILED' && stored.every((before) => before.failedAt < failedAt);
  await until(async () => (await caught()).filter(hasFailedAgain).length === 2);
  assert.is((await db.read('cy', null)).survived, undefined);
}

export const NEW_RULES: Record<SceneName, (stage: Stage) => Promise<void>> = {
  errors: (stage) => errors(stage, 'sharded'),
  structured: (stage) => errors(stage, 'structured'),
  async plain(stage) {
    assert.is(await stage.db.propose('ann', { type: 'count' }), 7);
    await assertNewOutcomes(stage, 'plain');
  },
  async budget({ db }) {
    await db.propose('bob', { type: 'manyWrites' });
    await rejects(db.propose('bob', { type: 'manyTimers' }), { code: 'ERR_SYNOD_MACHINE_BUG' });
    assert.is(await db.propose('ann', { type: 'count' }), 3);
  },
  async backlog({ api, db }) {
    await db.propose('bob', { type: 'enqueue', queue: 'mails', job: 3 });
    await until(async () => (await api.queue(db, 'mails').status()).waiting === 1);
    await until(async () => 'bell' in (await db.read('bell 2', null)));
  },
  async downtime(stage) {
    const { api, db } = stage;
    await until(async () => (await api.queue(db, 'mails').delayed()) === 0);
    assert.equal(await runJobs(stage, 'mails'), ['delayed', 'enqueued']);
    assert.ok((await api.kv(db).ttl('ann 1')) < Number.POSITIVE_INFINITY);
    const periods: Date[] = [];
    const stop = new AbortController();
    const note = ({ period }: { period: Date }): void => void periods.push(period);
    const running = api.schedule(db, 'report 2', note, { ...CRON, signal: stop.signal });
    // This job begins later, and takes at least as many calls as the first would need to run.
    await api.schedule(db, 'witness', () => stop.abort(), { everyMs: 1000, signal: stop.signal });
    await running;
    assert.equal(
      periods.filter((period) => period.getUTCFullYear() <= 2026),
      [],
      'a stored period has run again',
    );
  },
  async ids({ db }) {
    const count = (partition: string) => db.propose(`{${partition}}ann`, { type: 'count' }, { id: '1 86400000' });
    await db.dropPartition('zeta');
    assert.equal([await count('zeta'), await count('zeta'), await count('acme')], [1, 1, 3]);
  },
  async braces({ db }) {
    assert.is(await db.propose('ann', { type: 'count' }), 102);
  },
  async unraised(stage) {
    for (const key of keysOf(stage)) assert.is(await stage.db.propose(key, { type: 'count' }), 1);
    await assertLatestStores(stage);
  },
  raw: rawDeletionsTakeRevisions,
  unused: rawDeletionsTakeRevisions,
};
