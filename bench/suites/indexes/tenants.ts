/** The orders of several tenants, each a partition in Synod. Every page belongs to one tenant, and they take turns. */
import type { Index, Machine } from '../../../src/index.ts';
import type { Version } from '../calls/setup.ts';
import { BATCH, machineOf, type Orders, openDatabase, orderOf, PAGE, SHARDS, timeOf } from './orders.ts';

const TENANTS = Array.from({ length: 16 }, (_, n) => `tenant-${n}`);

type Pages = Pick<Orders, 'page' | typeof Symbol.asyncDispose>;

/** Each tenant has orders of every status. */
const tenantOf = (id: number): string => TENANTS[(id >> 2) % TENANTS.length];
const keyOf = (id: number): string => `{${tenantOf(id)}}order:${id}`;

export async function openTenants({ build, dist }: Version, count: number): Promise<Pages> {
  const options = { durability: 'memory', replicas: 1, shards: SHARDS, workers: 1, spinUs: 0, timeoutMs: 0 } as const;
  const machine = machineOf(dist, 'partitioned');
  const cluster = await build.openCluster<Machine<unknown, unknown, unknown>>({ ...options, machine });
  const place = (id: number): [string, object] => [keyOf(id), { type: 'place', order: orderOf(id) }];
  try {
    for (let id = 0; id < count; id += BATCH)
      await cluster.proposeMany(Array.from({ length: Math.min(BATCH, count - id) }, (_, i) => place(id + i)));
  } catch (error) {
    await cluster.close();
    throw error;
  }
  const index = (): Index => cluster.index('byStatus' as never);
  let turn = 0;
  return {
    page: () =>
      index()
        .list([TENANTS[++turn % TENANTS.length], 'open'], { from: timeOf(turn), limit: PAGE })
        .toArray()
        .then(() => 1),
    [Symbol.asyncDispose]: () => cluster.close(),
  };
}

/** Like `openJsonSqlite`, with the tenant as the first column of the index. */
export function openSqliteTenants(count: number): Pages {
  const database = openDatabase();
  database.exec('CREATE TABLE orders (key TEXT PRIMARY KEY, tenant TEXT, value TEXT)');
  const insert = database.prepare('INSERT INTO orders VALUES (?, ?, ?)');
  database.exec('BEGIN');
  for (let id = 0; id < count; id++) insert.run(keyOf(id), tenantOf(id), JSON.stringify(orderOf(id)));
  database.exec("COMMIT; CREATE INDEX byStatus ON orders (tenant, value ->> 'status', value ->> 'at', key)");
  // The unary plus saves SQLite a quarter of its time. The query plan is the same without it.
  const page = database.prepare(
    `SELECT key, value FROM orders WHERE tenant = +? AND value ->> 'status' = 'open' AND value ->> 'at' >= ?
     ORDER BY value ->> 'at', key LIMIT ${PAGE}`,
  );
  let turn = 0;
  return {
    async page() {
      for (const row of page.all(TENANTS[++turn % TENANTS.length], timeOf(turn)) as { value: string }[])
        row.value = JSON.parse(row.value);
      return 1;
    },
    [Symbol.asyncDispose]: async () => database.close(),
  };
}
