/** The scenes that release 0.14 has played. stored-scenes.ts describes their course. */
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { DECADES_MS, type Form } from '../../support/habits-13.ts';
import { ALL_PROMISES, FAILING_PROMISES, writeHabits as habits, temporalValues } from '../../support/habits-14.ts';
import { until } from '../../support/until.ts';
import {
  SCENES as EARLIER,
  entriesOf,
  failuresOf,
  inTurn,
  repeat,
  type Scene,
  type Stage,
  statesOf,
} from './stored-scenes.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
type Any = any;

export const keyIn = (form: Form, key: string): string => (form === 'partitioned' ? `{acme}${key}` : key);

/** Waits until all messages have arrived, and with them those that they cause. */
export async function delivered({ db }: Stage): Promise<void> {
  let quiet = 0;
  await until(async () => {
    await delay(50);
    quiet = db.status().shards.some(({ messages }: Any) => messages?.pending > 0) ? 0 : quiet + 1;
    return quiet === 10;
  });
}

/** What the handler `give` returns to its sender. */
const RESULTS = [
  { type: 'answered', value: 1 },
  { type: 'deposit', amount: 30 },
  { type: 'unwelcome' },
  { type: 'credit', amount: 30 },
  { amount: 30 },
  7,
  null,
];

/** Promises in commands, calls, timers, messages and returns, and each kind of result of a message's handler. */
function handlersScene(form: Form): Scene {
  const key = (name: string): string => keyIn(form, name);
  const commands = [
    ...ALL_PROMISES.map((how) => ({ type: 'promise', how })),
    ...(form === 'partitioned' ? ALL_PROMISES : []).map((how) => ({
      type: 'ask',
      to: 'gus',
      message: { type: 'promised', how },
    })),
    ...(form === 'partitioned' ? RESULTS : []).map((result) => ({
      type: 'ask',
      to: 'gus',
      message: { type: 'give', result },
    })),
    { type: 'count' },
  ];
  const messages = [
    ...RESULTS.map((result) => ({ type: 'give', result })),
    { type: 'mail' },
    { type: 'bounce', left: 2 },
  ];
  return {
    ...{ shards: 2, form, habits, retiresLog: form === 'sharded' },
    async play(stage, round) {
      const { api, db } = stage;
      await repeat(stage, key('ann'), round, commands);
      for (const how of ALL_PROMISES) {
        await db.propose(key('cy'), { type: 'later', name: `${how} ${round}`, afterMs: 1, value: { how } });
        await db.propose(key('bob'), { type: 'tell', to: 'dee', message: { type: 'promised', how } });
      }
      for (const from of ['eve', 'any:eve'])
        for (const message of messages) await db.propose(key(from), { type: 'tell', to: 'flo', message });
      const passing = ALL_PROMISES.length - FAILING_PROMISES.length;
      await until(async () => (await db.read(key('cy'), null)).survived?.length === passing * round);
      await delivered(stage);
      // These replies still have no handler.
      const failed = api.failedMessages(db);
      for (const { id } of await Array.fromAsync<Any>(failed.list())) await failed.retry(id);
      await delivered(stage);
    },
    observe: async (stage, rounds) => ({
      replies: await inTurn(rounds, (round) => repeat(stage, key('ann'), round, commands)),
      states: await statesOf(stage, ['ann', 'bob', 'cy', 'dee', 'eve', 'any:eve', 'flo', 'gus'].map(key)),
      failures: await failuresOf(stage),
      jobs: await jobsOf(stage, 'mails'),
      entries: await entriesOf(stage),
    }),
  };
}

/** Without their class, equal texts would hide a Temporal value that has come back as a string. */
const described = (seen: unknown): unknown =>
  JSON.parse(
    JSON.stringify(seen, function (this: Any, name, value) {
      const tag = this[name]?.[Symbol.toStringTag];
      return tag === undefined ? value : `${tag} ${value}`;
    }),
  );

const carryTemporal = ({ db }: Stage, round: number): Promise<unknown> =>
  inTurn(['echo', 'fail'], (type) =>
    db
      .propose('ann', { type, value: temporalValues() }, { id: `${type} ${round}` })
      .catch(({ machineData }: Any) => machineData),
  );

/** Temporal values wherever a value goes, values that the indexes of 0.14 misplace, and a stored `undefined`. */
const values: Scene = {
  ...{ shards: 2, form: 'structured', habits },
  async play(stage, round) {
    const { api, db } = stage;
    const value = temporalValues();
    await carryTemporal(stage, round);
    await db.propose('ann', { type: 'put', name: `dates ${round}`, value });
    await db.propose('bob', { type: 'later', name: 'rang', afterMs: 1, value });
    await db.propose('bob', { type: 'later', name: `waits ${round}`, afterMs: DECADES_MS, value });
    await db.propose('cy', { type: 'tell', to: 'dee', message: { type: 'give', result: { type: 'answered', value } } });
    await db.propose('cy', { type: 'tell', to: 'dee', message: { type: 'give', result: { type: 'credit', value } } });
    const store = api.kv(db, { codec: api.structured });
    await store.put(`dates ${round}`, value);
    await store.update(`missing ${round}`, () => undefined);
    for (const [n, due] of [1000, 9000, undefined, 'soon'].entries())
      await db.propose(`task ${round} ${n}`, { type: 'put', name: 'task', value: { status: 'open', due } });
    for (const day of [20, 5, 12]) {
      const due = Temporal.PlainDate.from({ year: 2027, month: 2 + round, day });
      await db.propose(`dated ${round} ${day}`, { type: 'put', name: 'task', value: { status: 'dated', due } });
    }
    await db.propose(`post ${round}`, {
      type: 'put',
      name: 'post',
      value: { at: round, settings: { isPublic: true } },
    });
    await db.propose(`draft ${round}`, { type: 'put', name: 'post', value: { at: round } });
    await until(async () => (await db.read('bob', null)).rang?.length === round);
    await delivered(stage);
  },
  async observe(stage, rounds) {
    const { api, db } = stage;
    return described({
      replies: await inTurn(rounds, (round) => carryTemporal(stage, round)),
      states: await statesOf(stage, ['ann', 'bob', 'cy', 'dee']),
      timers: (await db.describe('bob')).timers.map(({ name, value }: Any) => [name, value]),
      failed: (await Array.fromAsync<Any>(api.failedMessages(db, api.structured).list())).map(({ command }) => command),
      store: await inTurn(rounds, (round) =>
        api.kv(db, { codec: api.structured }).getMany([`dates ${round}`, `missing ${round}`]),
      ),
      // Indexes are not stored, so only a range with both bounds means the same in every release.
      due: await db.index('byDue').count(['open'], { from: 0, to: 5000 }),
      entries: await entriesOf(stage),
    });
  },
};

/** A write after an `await` would change a plain state outside its handler. */
const PLAIN_PROMISES = ['resolved', 'pending', 'neverAwaits', 'caught', 'caughtTypeError', 'unreplicated'];
const PLAIN_COMMANDS = [...PLAIN_PROMISES.map((how) => ({ type: 'promise', how })), { type: 'count' }];

/** A plain state without a version, which holds Temporal values and makes promises. */
const plain: Scene = {
  ...{ shards: 1, form: 'plain', habits },
  async play(stage, round) {
    const { db } = stage;
    await repeat(stage, 'ann', round, PLAIN_COMMANDS);
    await db.propose('ann', { type: 'put', name: `dates ${round}`, value: temporalValues() });
    await db.propose('ann', { type: 'later', name: 'log', afterMs: 1, value: { how: 'caught' } });
    await until(async () => (await db.read('ann', null)).survived.length === (PLAIN_PROMISES.length + 1) * round);
  },
  observe: async (stage, rounds) =>
    described({
      replies: await inTurn(rounds, (round) => repeat(stage, 'ann', round, PLAIN_COMMANDS)),
      state: await stage.db.read('ann', null),
    }),
};

export async function jobsOf({ api, db }: Stage, name: string): Promise<Any> {
  const queue = api.queue(db, name);
  const listed = async (jobs: AsyncIterable<Any>): Promise<unknown> =>
    (await Array.fromAsync(jobs)).map(({ id, value, group }) => [id, value, group]);
  const { waiting, taken, failed } = await queue.status();
  const counts = { waiting, taken, failed, delayed: await queue.delayed() };
  return { counts, waiting: await listed(queue.waiting()), failed: await listed(queue.failed()) };
}

const TENANTS = ['acme', 'ab', 'zeta'];
/** Each has jobs of every tenant, which are in this state. A job in a group has a second one behind it. */
export const QUEUES = ['waiting', 'delayed', 'taken', 'failed', 'done'];
/** More than one batch fires. */
const TICKS = 1200;
const TICK_MS = 3000;

async function addJobs({ api, db }: Stage, name: string, label: string): Promise<void> {
  const delayed = name === 'delayed' ? { delayMs: DECADES_MS } : {};
  for (const tenant of TENANTS)
    for (const [n, group] of [undefined, tenant + label, tenant + label].entries()) {
      const options = { ...delayed, ...(group && { group }) };
      await db.propose(`{${tenant}}ann`, { type: 'enqueue', queue: name, job: `${tenant} ${label} ${n}`, options });
    }
  await api.queue(db, name).add(`nobody ${label}`, { id: label, ...delayed });
}

/** Runs a consumer until it has had `count` jobs. One whose work never ends keeps its claims. */
function consume({ api, db }: Stage, name: string, count: number, work: () => unknown): Promise<void> {
  const stop = new AbortController();
  const options = { concurrency: 100, ttlMs: 86_400_000, signal: stop.signal, onError() {} };
  let left = count;
  return new Promise((resolve, reject) => {
    const run = (): unknown => {
      if (--left === 0 && name === 'taken') resolve();
      if (left === 0) stop.abort();
      return work();
    };
    api.queue(db, name, { attemptsMax: 1 }).process(run, options).then(resolve, reject);
  });
}

async function addJobsInEveryState(stage: Stage, label: string): Promise<void> {
  for (const name of QUEUES) await addJobs(stage, name, label);
  await delivered(stage);
  const heads = 2 * TENANTS.length + 1;
  await consume(stage, 'taken', heads, () => new Promise(() => {}));
  await consume(stage, 'failed', heads, () => Promise.reject(new Error('The archive is away.')));
  await consume(stage, 'done', heads + TENANTS.length, () => {});
}

/**
 * Each round backs up to `tenant-ROUND.synod`, adds later jobs, and restores one tenant with overdue timers while the others
 * write. That leaves the later jobs, and fires all timers in one slot. The second round also drops a tenant.
 */
const jobs: Scene = {
  ...{ shards: 2, form: 'partitioned', habits },
  async play(stage, round) {
    const { db, stored } = stage;
    const [tenant, file] = [TENANTS[round - 1], join(stored, `tenant-${round}.synod`)];
    await addJobsInEveryState(stage, `early ${round}`);
    await db.propose(`{${tenant}}bob`, { type: 'count' }, { id: 'early' });
    await db.propose(`{${tenant}}bob`, { type: 'hold', afterMs: TICK_MS, ttlMs: TICK_MS + 200 });
    await db.propose(`{${tenant}}bob`, { type: 'later', name: 'mail', afterMs: TICK_MS, value: { job: tenant } });
    await db.propose(`{${tenant}}cy`, { type: 'ticks', count: TICKS, afterMs: TICK_MS });
    const mail = { type: 'enqueue', queue: 'under way', job: tenant };
    // The backup then holds jobs that are still on their way to their queue.
    await meanwhile(db.backup(file), () => db.propose(`{${tenant}}dee`, mail));
    await addJobsInEveryState(stage, `late ${round}`);
    await db.propose(`{${tenant}}bob`, { type: 'count' }, { id: 'late' });
    await until(async () => (await db.read(`{${tenant}}cy`, null)).ticks === TICKS);
    await delay(500);
    const others = Array.from({ length: 8 }, (_, n) => `{other ${n}}ann`);
    await meanwhile(db.restorePartition(tenant, file), () =>
      Promise.all(others.map((key) => db.propose(key, { type: 'count' }))),
    );
    await until(async () => (await db.read(`{${tenant}}cy`, null)).ticks === TICKS);
    await db.propose(`{${tenant}}bob`, { type: 'count' }, { id: 'late' });
    if (round === 2) await db.dropPartition('zeta');
    await delivered(stage);
  },
  observe: async (stage, rounds) => ({
    replies: await inTurn(rounds, (round) =>
      inTurn(['early', 'late'], (id) => stage.db.propose(`{${TENANTS[round - 1]}}bob`, { type: 'count' }, { id })),
    ),
    jobs: await inTurn([...QUEUES, 'mails', 'under way'], (name) => jobsOf(stage, name)),
    entries: await entriesOf(stage),
  }),
};

/** Repeats `step` until `work` has ended. */
async function meanwhile(work: Promise<unknown>, step: () => Promise<unknown>): Promise<void> {
  let isDone = false;
  const repeating = async (): Promise<void> => {
    while (!isDone) await step();
  };
  await Promise.all([work.finally(() => (isDone = true)), repeating()]);
}

const FLOOD = 1150;

/** Failed replies fill the backlog, so that timers wait, and the values that expire behind them are held with a date. */
const held: Scene = {
  ...{ shards: 1, form: 'sharded', habits },
  async play({ api, db }, round) {
    await api.kv(db).increment('rounds', 1);
    if (round === 2) return;
    await db.propose('ann', { type: 'flood', to: 'bob', count: FLOOD });
    await until(() => db.status().shards[0].messages.failed >= FLOOD);
    await db.propose('cy', { type: 'hold', afterMs: 1, ttlMs: 200 });
    await until(async () => !('hold' in (await db.read('cy', null))));
  },
  // After a restart, the key with the overdue timer cannot be read.
  observe: ({ api, db }) => api.kv(db).get('rounds', { timeout: 30_000 }),
};

const incrementWithIds = ({ api, db }: Stage, round: number): Promise<unknown> =>
  inTurn(['plain', 'top-up-müller', 'top-up-mÃ¼ller'], (id) =>
    api.kv(db).increment('sum', 1, { id: `${id} ${round}` }),
  );

const lastingKeys = (round: number): string[] => Array.from({ length: 40 }, (_, n) => `lasting ${round} ${n}`);

/** No machine. Puts with different times to live are packed into one command, and ids are not ASCII. */
const store: Scene = {
  shards: 1,
  async play(stage, round) {
    const kv = stage.api.kv(stage.db, { codec: stage.api.json });
    const put = (key: string, n: number): Promise<unknown>[] => [
      kv.put(key, n, { ttlMs: DECADES_MS }),
      kv.put(`${key} fleeting`, n, { ttlMs: 100 + n }),
      kv.put(`${key} permanent`, n),
    ];
    await Promise.all(lastingKeys(round).flatMap(put));
    await kv.put(`dated ${round}`, 1, { expiresAt: new Date('2200-01-01T00:00Z') });
    await incrementWithIds(stage, round);
    await until(async () => (await kv.count(`lasting ${round}`)) === 80);
  },
  async observe(stage, rounds) {
    const kv = stage.api.kv(stage.db);
    const expires = async (key: string): Promise<boolean> => (await kv.ttl(key)) < Number.POSITIVE_INFINITY;
    return {
      replies: await inTurn(rounds, (round) => incrementWithIds(stage, round)),
      expiring: await inTurn(await kv.list('').toArray(), ({ key }: Any) => expires(key)),
      entries: await entriesOf(stage),
    };
  },
};

/** Timers, delayed jobs and rate limits count the outage. */
const downtime: Scene = {
  ...EARLIER.downtime,
  play: ({ api, db }, round) => api.kv(db).put(`lasting ${round}`, 'value', { ttlMs: DECADES_MS }),
};

/** One of three nodes. Only its file `ends` shows that its idle shards have missed nothing. */
const idle: Scene = {
  ...{ shards: 4, hasPeers: true },
  play: ({ api, db }, round) => api.kv(db).increment('rounds', 1, { id: `${round}` }),
  observe: entriesOf,
};

export const SCENES = {
  handlers: handlersScene('sharded'),
  calls: handlersScene('partitioned'),
  ...{ values, plain, jobs, held, store, downtime, idle },
  // Written by 0.14, these have a log of ids, and shards without any batch.
  ...{ ids: EARLIER.ids, unused: EARLIER.unused },
} satisfies Record<string, Scene>;
export type SceneName = keyof typeof SCENES;
