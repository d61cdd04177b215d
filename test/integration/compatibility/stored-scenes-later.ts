/** What each scene of stored-scenes.ts must do once the rules of 0.14 have begun on its data. */
import * as assert from 'uvu/assert';
import { readInfo } from '../../../src/api/wire/kv/decode.ts';
import { encodeInfo } from '../../../src/api/wire/kv/encode.ts';
import { KV_VERSION_LATEST } from '../../../src/api/wire/kv/layout.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { until } from '../../support/until.ts';
import { CRON, callRaw, runJobs, type SceneName, type Stage } from './stored-scenes.ts';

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

async function errors({ db }: Stage): Promise<void> {
  assert.is(await db.propose('ann', { type: 'count' }), 3);
}

export const NEW_RULES: Record<SceneName, (stage: Stage) => Promise<void>> = {
  errors,
  structured: errors,
  async plain({ db }) {
    assert.is(await db.propose('ann', { type: 'count' }), 7);
  },
  async budget({ db }) {
    assert.is(await db.propose('ann', { type: 'count' }), 3);
  },
  async backlog({ db }) {
    assert.is(await db.propose('bob', { type: 'count' }), 41);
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
