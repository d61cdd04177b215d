/** The orders that the suite measures, in Synod and in SQLite. Both keep them in memory, without replicas. */
import { DatabaseSync } from 'node:sqlite';
import type { Index, Machine } from '../../../src/index.ts';
import { HeapMeter } from '../../../src/platform/allocation-meter.ts';
import type { Version } from '../calls/setup.ts';

export const PAGE = 20;
const STATUSES = ['open', 'paid', 'packed', 'shipped'];
export const SHARDS = 4;
export const BATCH = 2000;

/** Each call returns the number of its operations. */
export interface Orders extends AsyncDisposable {
  /** Changes a field of BATCH scattered orders. The index covers the status, but not the units. */
  change(field: 'status' | 'units'): Promise<number>;
  page(): Promise<number>;
  count(): Promise<number>;
}

export interface SynodOrders extends Orders {
  /** Lists the page of all orders that begins at `offset`. */
  pageAt(offset: number): Promise<number>;
  /** Returns the bytes per operation that `load` allocates on the heaps of this thread and of the worker. */
  allocation(load: () => Promise<number>): Promise<{ caller: number; worker: number }>;
}

export type Order = { status: string; at: number; sku: string; units: number };
export const timeOf = (n: number): number => (n * 104_729) % 1_000_003;
export const orderOf = (id: number): Order => ({ status: STATUSES[id % 4], at: timeOf(id), sku: 'lamp', units: 1 });

/** Returns a function that gives the next order to change, and a value that its field does not have. */
function changesOf(count: number): (field: 'status' | 'units') => [id: number, value: string | number] {
  const statuses = Uint8Array.from({ length: count }, (_, id) => id);
  let turn = 0;
  return (field) => {
    const id = (++turn * 7919) % count;
    return [id, field === 'units' ? turn : STATUSES[++statuses[id] % 4]];
  };
}

/** A lone machine, one of two kinds, such a kind with an index, or that in a machine with partitions. */
export type Form = 'lone' | 'kinds' | 'indexed' | 'partitioned';

export function machineOf(dist: URL, form: Form): string {
  const transactions = form === 'partitioned' ? "transactions: 'partitioned'," : '';
  const combined = `synod.combineMachines({ name: 'shop', version: 1, ${transactions} kinds: {
    'article:': synod.defineMachine({ state: 'store', apply: {}, query() {} }), 'order:': order } })`;
  const source = `import * as synod from ${JSON.stringify(new URL('src/index.js', dist))};
    const order = synod.defineMachine({
      name: 'shop', version: 1, state: 'store', query: (state) => state.get('order'),
      apply: {
        place: (state, { order }) => state.put('order', order),
        status: (state, { value }) => state.put('order', { ...state.get('order'), status: value }),
        units: (state, { value }) => state.put('order', { ...state.get('order'), units: value }),
      },
      ${form === 'indexed' || form === 'partitioned' ? "indexes: { byStatus: { of: 'order', by: (order) => [order.status, order.at] } }," : ''}
    });
    export default ${form === 'lone' ? 'order' : combined};`;
  return `data:text/javascript,${encodeURIComponent(source)}`;
}

export async function openOrders(
  { build, dist }: Version,
  form: Form,
  count: number,
  shards = SHARDS,
): Promise<SynodOrders> {
  const options = { durability: 'memory', replicas: 1, shards, workers: 1, spinUs: 0, timeoutMs: 0 } as const;
  const cluster = await build.openCluster<Machine<unknown, unknown, unknown>>({
    ...options,
    machine: machineOf(dist, form),
  });
  const send = async (length: number, call: (i: number) => [string, object]): Promise<number> =>
    (await cluster.proposeMany(Array.from({ length }, (_, i) => call(i)))).length;
  try {
    for (let id = 0; id < count; id += BATCH)
      await send(Math.min(BATCH, count - id), (i) => [`order:${id + i}`, { type: 'place', order: orderOf(id + i) }]);
  } catch (error) {
    await cluster.close();
    throw error;
  }
  const index = (): Index => cluster.index('byStatus' as never);
  const next = changesOf(count);
  let turn = 0;
  return {
    change: (type) =>
      send(BATCH, () => {
        const [id, value] = next(type);
        return [`order:${id}`, { type, value }];
      }),
    page: () =>
      index()
        .list(['open'], { from: timeOf(++turn), limit: PAGE })
        .toArray()
        .then(() => 1),
    async pageAt(offset) {
      const { length } = await index().list([], { offset, limit: PAGE }).toArray();
      if (length !== PAGE) throw new Error(`The page at ${offset} has ${length} entries.`);
      return 1;
    },
    count: () =>
      index()
        .count(['open'])
        .then(() => 1),
    async allocation(load) {
      const heap = new HeapMeter();
      await cluster.measureAllocation('start');
      heap.start();
      const operations = await load();
      const caller = heap.stop() / operations;
      const [worker] = await cluster.measureAllocation('stop');
      return { caller, worker: worker.bytes / operations };
    },
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}

export const CREATE_INDEX = 'CREATE INDEX byStatus ON orders (status, at)';

export function openDatabase(): DatabaseSync {
  const database = new DatabaseSync(':memory:');
  database.exec('PRAGMA temp_store = MEMORY');
  return database;
}

/** Returns a table of orders without the index. */
export function fillSqlite(count: number): DatabaseSync {
  const database = openDatabase();
  database.exec('CREATE TABLE orders (key TEXT PRIMARY KEY, status TEXT, at INT, sku TEXT, units INT) WITHOUT ROWID');
  const insert = database.prepare('INSERT INTO orders VALUES (:key, :status, :at, :sku, :units)');
  database.exec('BEGIN');
  for (let id = 0; id < count; id++) insert.run({ key: `order:${id}`, ...orderOf(id) });
  database.exec('COMMIT');
  return database;
}

/** SQLite runs on the caller's thread, with typed columns, prepared statements and one transaction per batch. */
export function openSqlite(count: number): Orders {
  const database = fillSqlite(count);
  database.exec(CREATE_INDEX);
  const page = database.prepare(
    `SELECT * FROM orders WHERE status = 'open' AND at >= ? ORDER BY at, key LIMIT ${PAGE}`,
  );
  const total = database.prepare("SELECT count(*) FROM orders WHERE status = 'open'");
  const next = changesOf(count);
  let turn = 0;
  return {
    async change(field) {
      const update = database.prepare(`UPDATE orders SET ${field} = ? WHERE key = ?`);
      database.exec('BEGIN');
      for (let i = 0; i < BATCH; i++) {
        const [id, value] = next(field);
        update.run(value, `order:${id}`);
      }
      database.exec('COMMIT');
      return BATCH;
    },
    async page() {
      page.all(timeOf(++turn));
      return 1;
    },
    count: async () => total.all().length,
    [Symbol.asyncDispose]: async () => database.close(),
  };
}

/** SQLite holds the same JSON texts as Synod, with an index on two of their fields. A page parses its values. */
export function openJsonSqlite(count: number): Pick<Orders, 'page' | typeof Symbol.asyncDispose> {
  const database = openDatabase();
  database.exec('CREATE TABLE orders (key TEXT PRIMARY KEY, value TEXT)');
  const insert = database.prepare('INSERT INTO orders VALUES (?, ?)');
  database.exec('BEGIN');
  for (let id = 0; id < count; id++) insert.run(`order:${id}`, JSON.stringify(orderOf(id)));
  database.exec("COMMIT; CREATE INDEX byStatus ON orders (value ->> 'status', value ->> 'at', key)");
  const page = database.prepare(
    `SELECT key, value FROM orders WHERE value ->> 'status' = 'open' AND value ->> 'at' >= ?
     ORDER BY value ->> 'at', key LIMIT ${PAGE}`,
  );
  let turn = 0;
  return {
    async page() {
      for (const row of page.all(timeOf(++turn)) as { value: string }[]) row.value = JSON.parse(row.value);
      return 1;
    },
    [Symbol.asyncDispose]: async () => database.close(),
  };
}
