/**
 * What the writer and the reader of the fixtures `scene-*` share. Each scene is the life of one node of 0.13, or in
 * stored-scenes-14.ts of 0.14:
 *
 *   play 1 ─ backup ─ close ─ play 2 ─ beforeOutage ─ kill ─ outage ─ afterOutage ─ kill
 *   └─ in the snapshots ──┘   └─ only in the log ──────────────────────────────────────┘
 *
 * The writer stores what `observe` gives under that release, at the backup and at the end. That must not depend on the date.
 */
import { encodeUpgrade } from '../../../src/wire/kv/encode.ts';
import { DECADES_MS, type Form, THROWERS, writeHabits } from '../../support/habits-13.ts';
import { until } from '../../support/until.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: source text has no types
type Any = any;

export interface Stage {
  /** The exports of `synod` and `synod/recipes`, of the release that has opened `db`. */
  api: Any;
  db: Any;
  /** The folder whose files are in the fixture. */
  stored: string;
}

export interface Scene {
  shards: number;
  form?: Form;
  /** Writes the machine's module. Default: that of habits-13.ts. */
  habits?: typeof writeHabits;
  /** If true, two more nodes run, whose directories are not stored. The tests then open only backups. */
  hasPeers?: boolean;
  /** If true, the first round runs without the machine. */
  addsMachine?: boolean;
  /** If true, the log of the first round is only in the rewind files. */
  retiresLog?: boolean;
  /** If true, the backup is taken from the directory, because that of a running node would raise the stores. */
  backsUpStopped?: boolean;
  play(stage: Stage, round: number): Promise<void>;
  beforeOutage?(stage: Stage): Promise<void>;
  afterOutage?(stage: Stage): Promise<void>;
  /** `rounds` lists those that the state includes. */
  observe(stage: Stage, rounds: number[]): Promise<unknown>;
}

/** Writes the module of a scene's machine, if it has one, and returns its path. */
export const machineOf = ({ form, habits = writeHabits }: Scene, folder: string, entry: string): string | undefined =>
  form && habits(folder, entry, form);

/** What the writer has stored for the end of a round. */
export interface Moment {
  time: string;
  seen: Any;
}

/** The cluster takes its zone from the host in the first round. The host has the other zone from then on. */
export const [CLUSTER_ZONE, HOST_ZONE] = ['Asia/Tokyo', 'UTC'];
export const OUTAGE_MS = 12_000;
const [DUE_MS, TTL_MS] = [6000, 9000];
export const LIMIT = { limit: 5, perMs: 10_000 };
export const CRON = { cron: '0 9 25 7 *' };
const KEYS = ['ann', 'bob', 'cy', 'dee', 'eve', 'flo'];
const PARTITIONS = ['acme', 'ab', 'zeta'];

/** Resolves with the reply, or with what a caller may rely on in the error. */
export const outcomeOf = (call: Promise<unknown>): Promise<unknown> =>
  call.then(
    (reply) => ({ reply }),
    ({ code, machineCode, machineData }) => ({ code, machineCode, machineData }),
  );

/** Makes the calls one after another. */
export async function inTurn<Item>(items: readonly Item[], call: (item: Item) => Promise<unknown>): Promise<unknown[]> {
  const results: unknown[] = [];
  for (const item of items) results.push(await call(item));
  return results;
}

export const statesOf = ({ db }: Stage, keys: string[]): Promise<unknown> => inTurn(keys, (key) => db.read(key, null));

/** A write that replays differently shifts all later revisions of its shard. */
export async function entriesOf({ api, db }: Stage): Promise<unknown> {
  const entries = await api.kv(db, { codec: api.bytes, machineValues: true }).list('').toArray();
  return entries.map(({ key, value, revision }: Any) => [key, Buffer.from(value).toString('latin1'), revision]).sort();
}

export async function failuresOf({ api, db }: Stage, codec = api.json): Promise<unknown[]> {
  const [timers, messages]: Any[][] = await Promise.all(
    [api.failedTimers, api.failedMessages].map((open) => Array.fromAsync(open(db, codec).list())),
  );
  return [...timers, ...messages].map(({ key, name, to, error }) => `${key ?? to} ${name} ${error.code}`).sort();
}

/** The first call applies a command, and a later one gives its stored outcome. */
export const repeat = ({ db }: Stage, key: string, round: number, commands: object[]): Promise<unknown> =>
  inTurn(commands, (command) => outcomeOf(db.propose(key, command, { id: `${round} ${JSON.stringify(command)}` })));

const typed = (...types: string[]): object[] => types.map((type) => ({ type }));
const FAILING = Object.keys(THROWERS).map((how) => ({ type: 'fail', how }));
const TEMPORAL = typed('instantValue', 'instantTimer', 'instantExpiry', 'instantReply', 'instantData', 'functionData');

function errorsScene(form: Form): Scene {
  const commands = [...FAILING, ...TEMPORAL, ...typed('count')];
  const codecOf = ({ api }: Stage): unknown => (form === 'structured' ? api.structured : api.json);
  return {
    ...{ shards: 2, form, retiresLog: form === 'sharded' },
    async play(stage, round) {
      const { db } = stage;
      await repeat(stage, 'ann', round, commands);
      // Its replay depends on the host's zone, which is the same from here on.
      if (round === 2) await db.propose('ann', { type: 'localTime' });
      for (const { how } of FAILING) {
        const message = { type: 'failing', how };
        await db.propose('cy', { type: 'failLater', how, name: `${how} ${round}` });
        for (const to of ['bob', 'dee']) await db.propose(`${to} ${round}`, { type: 'tell', to, message });
      }
      await db.propose('eve', { type: 'tell', to: 'flo', message: { type: 'reserve' } });
      await db.propose('ann😀'.slice(0, 4), { type: 'count' });
      await db.propose('ann🤖'.slice(0, 4), { type: 'count' });
      const orders = [{ status: 'open', title: 'A' }, { status: ['paid'], title: 'B' }, { status: 'open' }];
      for (const [n, value] of orders.entries())
        await db.propose(`order ${round} ${n}`, { type: 'put', name: 'order', value });
      await until(async () => (await failuresOf(stage, codecOf(stage))).length === FAILING.length * round);
      for (const to of ['bob', 'dee'])
        await until(async () => (await db.read(`${to} ${round}`, null)).returned?.length === FAILING.length);
      await until(async () => (await db.read('flo', null)).reserved?.length === round);
    },
    observe: async (stage, rounds) => ({
      replies: await inTurn(rounds, (round) => repeat(stage, 'ann', round, commands)),
      states: await statesOf(stage, [...KEYS, `bob ${rounds.length}`]),
      failures: await failuresOf(stage, codecOf(stage)),
      entries: await entriesOf(stage),
    }),
  };
}

const PLAIN_COMMANDS = typed('datedReply', 'instantReply', 'count');

const plain: Scene = {
  ...{ shards: 1, form: 'plain' },
  play: async (stage, round) => void (await repeat(stage, 'ann', round, PLAIN_COMMANDS)),
  beforeOutage: ({ db }) => db.propose('ann', { type: 'hold', afterMs: DUE_MS }),
  async afterOutage({ db }) {
    await db.propose('ann', { type: 'probe' });
    await until(async () => (await db.read('ann', null)).released === 1);
  },
  observe: async (stage, rounds) => ({
    replies: await inTurn(rounds, (round) => repeat(stage, 'ann', round, PLAIN_COMMANDS)),
    state: await stage.db.read('ann', null),
  }),
};

const budget: Scene = {
  ...{ shards: 1, form: 'sharded' },
  async play({ db }, round) {
    for (const command of typed('count', ...(round === 2 ? ['manyWrites', 'manyTimers'] : [])))
      await db.propose('ann', command);
  },
  observe: (stage) => stage.db.read('ann', null),
};

/** Failed timers stop the jobs of other keys in the first round, and their timers too in the second. */
const backlog: Scene = {
  ...{ shards: 1, form: 'sharded' },
  async play({ db }, round) {
    await db.propose('ann', { type: 'flood', ...(round === 1 ? { from: 0, to: 300 } : { from: 300, to: 1200 }) });
    await until(() => db.status().shards[0].messages.failed >= (round === 1 ? 300 : 1100));
    const { code } = (await outcomeOf(db.propose('bob', { type: 'enqueue', queue: 'mails', job: round }))) as Any;
    await db.propose('bob', { type: 'note', name: 'refused', value: code });
    await db.propose(`bell ${round}`, { type: 'ring' });
    // Timers fire at the start of a batch.
    for (let batch = 0; batch < 20; batch++) await db.propose('bob', { type: 'count' });
    await db.propose(`bell ${round}`, { type: 'probe', names: ['bell'] });
  },
  observe: async ({ api, db }, rounds) => ({
    bob: await db.read('bob', null),
    probed: await inTurn(rounds, async (round) => (await db.read(`bell ${round}`, null)).probed),
    jobs: await api.queue(db, 'mails').status(),
  }),
};

/** Runs the jobs that one claim gets, and returns their values. */
export async function runJobs({ api, db }: Stage, name: string): Promise<unknown[]> {
  const [stop, values] = [new AbortController(), [] as unknown[]];
  const work = ({ value }: Any): void => {
    values.push(value);
    stop.abort();
  };
  await api.queue(db, name).process(work, { concurrency: 10, signal: stop.signal });
  return values;
}

const take = ({ api, db }: Stage, id: string): Promise<unknown> =>
  api.rateLimiter(db, 'api', LIMIT).take('ann', LIMIT.limit, { id });

/** Values expire during the outage, while timers, delayed jobs and rate limits stand still. */
const downtime: Scene = {
  ...{ shards: 2, form: 'sharded' },
  async play({ api, db }, round) {
    for (const key of KEYS) await api.kv(db).put(`${key} ${round}`, 'lasting', { ttlMs: DECADES_MS });
    const stop = new AbortController();
    await api.schedule(db, `report ${round}`, () => stop.abort(), { ...CRON, signal: stop.signal });
  },
  async beforeOutage(stage) {
    const { api, db } = stage;
    for (const key of KEYS) await db.propose(key, { type: 'hold', afterMs: DUE_MS, ttlMs: TTL_MS });
    await Promise.all(KEYS.map((key) => api.kv(db).put(`${key} code`, 'fleeting', { ttlMs: TTL_MS })));
    await api.queue(db, 'mails').add('delayed', { delayMs: DUE_MS });
    await db.propose('ann', { type: 'enqueue', queue: 'mails', job: 'enqueued', delayMs: DUE_MS });
    await until(async () => (await api.queue(db, 'mails').delayed()) === 2);
    await take(stage, 'before');
  },
  async afterOutage(stage) {
    const { api, db } = stage;
    for (const key of KEYS) await db.propose(key, { type: 'probe', names: ['hold', 'release'] });
    await take(stage, 'after');
    await api.queue(db, 'mails').add('prompt');
    await api.kv(db).put('ran', `${await runJobs(stage, 'mails')}`);
    for (const key of KEYS) await api.kv(db).increment(`${key} code`, 1);
    for (const key of KEYS) await until(async () => 'release' in (await db.read(key, null)));
  },
  observe: async (stage, rounds) => ({
    taken: await inTurn(rounds.length > 1 ? ['before', 'after'] : [], (id) => take(stage, id)),
    jobs: await stage.api.queue(stage.db, 'mails').status(),
    states: await statesOf(stage, KEYS),
    entries: await entriesOf(stage),
  }),
};

/** Ids count log time, so the tests see every one but those of the shortest time. */
const IDS_KEPT_MS = [600_000, 86_400_000, 2 ** 40];

function callWithIds({ api, db }: Stage, partition: string, round: number, times = IDS_KEPT_MS): Promise<unknown> {
  return inTurn(times, async (idsKeptMs) => {
    const id = `${round} ${idsKeptMs}`;
    const pair = ['ann', 'bob'].map((name) => [`{${partition}}${name}`, { type: 'count' }]);
    return [
      await db.propose(`{${partition}}ann`, { type: 'count' }, { id, idsKeptMs }),
      await db.proposeAtomic(pair, { id, idsKeptMs }),
      await outcomeOf(db.propose(`{${partition}}cy`, FAILING[0], { id, idsKeptMs })),
      await api.kv(db, { idsKeptMs }).increment(`sum ${partition}`, 1, { id: `${partition} ${id}` }),
    ];
  });
}

/** Each round drops a partition and repeats its calls, which then apply again, except for those of the store. */
const ids: Scene = {
  ...{ shards: 2, form: 'partitioned' },
  async play(stage, round) {
    for (const partition of PARTITIONS) await callWithIds(stage, partition, round, [1, ...IDS_KEPT_MS, 2]);
    await stage.db.dropPartition(PARTITIONS[round - 1]);
    for (let earlier = 1; earlier <= round; earlier++) await callWithIds(stage, PARTITIONS[round - 1], earlier);
  },
  observe: async (stage, rounds) => ({
    replies: await inTurn(rounds, (round) => inTurn(PARTITIONS, (partition) => callWithIds(stage, partition, round))),
    entries: await entriesOf(stage),
  }),
};

/** A machine is installed over keys that look like its values. */
const braces: Scene = {
  ...{ shards: 2, form: 'sharded', addsMachine: true },
  async play({ api, db }, round) {
    if (round === 1) for (const key of KEYS) await api.kv(db).put(`{${key}}count`, '100');
    else for (const key of KEYS) await db.propose(key, { type: 'count' });
  },
  observe: entriesOf,
};

/** Only a machine writes. Its values leave a store at version 2, and its messages at 3. Neither counts the outage. */
const unraised: Scene = {
  ...{ shards: 8, form: 'sharded', backsUpStopped: true },
  async play({ db }) {
    for (const key of KEYS) await db.propose(key, { type: 'count' });
    await db.propose('ann', { type: 'tell', to: 'ann', message: { type: 'reserve' } });
    await until(() => db.status().shards.every(({ messages }: Any) => !messages?.pending));
  },
  async beforeOutage({ db }) {
    for (const key of KEYS) await db.propose(key, { type: 'put', name: 'code', value: 4711, ttlMs: TTL_MS });
  },
  async afterOutage({ db }) {
    for (const key of KEYS) await db.propose(key, { type: 'probe', names: ['code'] });
    for (const key of KEYS) await db.propose(key, { type: 'put', name: 'code', value: 0 });
  },
  observe: (stage) => statesOf(stage, KEYS),
};

export async function callRaw({ api, db }: Stage, key: string, command: Uint8Array, how = 'propose'): Promise<Any> {
  const { status, revision, value } = api.kv.decodeReply(await db[how](key, command));
  return [status, revision, value && Buffer.from(value).toString()];
}

/** Only raw commands, whose deletions take no revision at version 1. Two shards are raised to the versions 2 and 3. */
const raw: Scene = {
  shards: 4,
  async play(stage, round) {
    const { kv } = stage.api;
    await callRaw(stage, KEYS[round], encodeUpgrade(round + 1));
    for (const key of KEYS)
      for (const command of [kv.put(key, 'old'), kv.delete(key), kv.put(key, `${round}`)])
        await callRaw(stage, key, command);
  },
  observe: (stage) => inTurn(KEYS, (key) => callRaw(stage, key, stage.api.kv.get(key), 'read')),
};

/** No shard is ever written. */
const unused: Scene = { shards: 4, play: async () => {}, observe: raw.observe };

export const SCENES = {
  errors: errorsScene('sharded'),
  structured: errorsScene('structured'),
  ...{ plain, budget, backlog, downtime, ids, braces, unraised, raw, unused },
} satisfies Record<string, Scene>;
export type SceneName = keyof typeof SCENES;
