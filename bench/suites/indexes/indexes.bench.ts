/**
 * The cost of kinds and indexes with `--keys` orders, in CPU time of the whole process. The contenders of a case take
 * turns in both orders, and a ratio is the median of its rounds.
 *
 *   index-writes   a command of a lone machine, of a kind and of a kind with an index, beside `--base` and SQLite
 *   index-reads    a page and a count, also with ten times the orders, beside SQLite
 *   index-pages    a page with 64 callers and the bytes that it allocates, beside `--base` and SQLite with JSON values
 *   index-tenant   the same page from one partition of four shards, beside SQLite; the target is at most 1.5
 *   index-offset   the last page of a million entries in one shard, against the first; the target is at most 2
 *   index-live     a write to one of 500 and of 5,000 live pages: its queries, CPU time and time to the answer
 *   index-beside   a write that concerns none of 1 and of 5,000 live pages, against one without pages, and `--base` with 1
 *   index-build    a build in one shard, also with ten times the orders, beside SQLite; the memory of an entry
 *   index-restart  a build after a start and the commands meanwhile, also with ten times the orders, beside `--base`
 */
import { json } from '../../../src/api/codecs/codecs.ts';
import { encodeUtf8 } from '../../../src/base/utf8.ts';
import type { AnyDefinition } from '../../../src/machine/definition/machine-definition.ts';
import { Indexes } from '../../../src/machine/indexes/indexes.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { KvPort } from '../../../src/machine/kv-port.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { freeDeadBuffers } from '../../../src/platform/memory/gc-pressure.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { KV_VERSION_REQUIRED } from '../../../src/wire/kv/layout.ts';
import { compareCpuTimes, type Loads } from '../../harness/cpu-rounds.ts';
import type { Settings } from '../../harness/flags.ts';
import type { BenchCase, Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { median } from '../../harness/statistics.ts';
import { versionsOf } from '../calls/setup.ts';
import { openLivePages } from './live-pages.ts';
import {
  BATCH,
  CREATE_INDEX,
  fillSqlite,
  type Order,
  type Orders,
  openJsonSqlite,
  openOrders,
  openSqlite,
  orderOf,
  PAGE,
} from './orders.ts';
import { restart } from './restart.ts';
import { openSqliteTenants, openTenants } from './tenants.ts';

const BUILD_ROUNDS = 4;
const OFFSET_ENTRIES = 1_000_000;
const LIVE_PAGES = 5000;
const CALLERS = 64;
const PAGES_PER_CALLER = 16;

export function indexesCases(): BenchCase[] {
  // The memory of `offset` is freed late, which would distort what `build` measures.
  const cases = { writes, reads, pages, tenant, live, beside, build, restart, offset };
  return Object.entries(cases).map(([name, run]) => ({
    suite: 'indexes',
    name: `index-${name}`,
    times: 9,
    run,
  }));
}

const countOf = ({ smoke, keys }: Settings): number => (smoke ? BATCH : keys);

async function writes({ settings }: Context): Promise<Figures> {
  const count = countOf(settings);
  const [own, earlier] = await versionsOf(settings);
  await using base = earlier && (await openOrders(earlier, 'lone', count));
  await using lone = await openOrders(own, 'lone', count);
  await using kinds = await openOrders(own, 'kinds', count);
  await using indexed = await openOrders(own, 'indexed', count);
  await using sqlite = openSqlite(count);
  const loads: Loads = {};
  for (const [name, orders] of Object.entries({ base, lone, kinds, indexed, sqlite }))
    loads[name] = orders && (() => orders.change('status'));
  loads['otherField'] = () => indexed.change('units');
  return await compareCpuTimes(
    loads,
    [
      ['lone', 'base'],
      ['kinds', 'lone'],
      ['indexed', 'kinds'],
      ['otherField', 'kinds'],
      ['indexed', 'sqlite'],
    ],
    settings,
  );
}

async function reads({ settings }: Context): Promise<Figures> {
  const [own] = await versionsOf(settings);
  await using few = await openOrders(own, 'indexed', countOf(settings));
  await using many = await openOrders(own, 'indexed', 10 * countOf(settings));
  await using sqlite = openSqlite(countOf(settings));
  const lists = { page: few.page, tenfoldPage: many.page, sqlitePage: sqlite.page };
  const counts = { count: few.count, tenfoldCount: many.count, sqliteCount: sqlite.count };
  return await compareCpuTimes(
    { ...lists, ...counts },
    [
      ['tenfoldPage', 'page'],
      ['tenfoldCount', 'count'],
      ['page', 'sqlitePage'],
      ['count', 'sqliteCount'],
    ],
    settings,
  );
}

/** Returns a load in which each of CALLERS callers reads one page after another. */
function withCallers({ page }: Pick<Orders, 'page'>): () => Promise<number> {
  const caller = async (): Promise<void> => {
    for (let i = 0; i < PAGES_PER_CALLER; i++) await page();
  };
  return () => Promise.all(Array.from({ length: CALLERS }, caller)).then(() => CALLERS * PAGES_PER_CALLER);
}

async function pages({ settings }: Context): Promise<Figures> {
  const count = countOf(settings);
  const [own, earlier] = await versionsOf(settings);
  await using base = earlier && (await openOrders(earlier, 'indexed', count));
  await using page = await openOrders(own, 'indexed', count);
  await using sqlite = openJsonSqlite(count);
  const loads: Loads = {};
  for (const [name, orders] of Object.entries({ base, page, sqlite })) loads[name] = orders && withCallers(orders);
  const figures = await compareCpuTimes(
    loads,
    [
      ['page', 'sqlite'],
      ['page', 'base'],
    ],
    settings,
  );
  for (const [name, orders] of Object.entries({ base, page })) {
    if (orders === undefined) continue;
    const { caller, worker } = await orders.allocation(withCallers(orders));
    figures[`${name}CallerBytes`] = caller;
    figures[`${name}WorkerBytes`] = worker;
  }
  return figures;
}

const livePagesOf = ({ smoke }: Settings): number => (smoke ? 100 : LIVE_PAGES);

async function live({ settings }: Context): Promise<Figures> {
  const [own] = await versionsOf(settings);
  await using few = await openLivePages(own, livePagesOf(settings) / 10);
  await using many = await openLivePages(own, livePagesOf(settings));
  const before = [await few.queries(), await many.queries()];
  const figures = await compareCpuTimes({ few: few.changeOne, many: many.changeOne }, [['many', 'few']], settings);
  for (const [at, [name, { answerMs, queries }]] of Object.entries({ few, many }).entries()) {
    figures[`${name}QueriesPerWrite`] = ((await queries()) - before[at]) / answerMs.length;
    figures[`${name}AnswerMs`] = median(answerMs.sort((one, other) => one - other));
  }
  return figures;
}

async function beside({ settings }: Context): Promise<Figures> {
  const [own, earlier] = await versionsOf(settings);
  await using base = earlier && (await openLivePages(earlier, 1, countOf(settings)));
  await using none = await openLivePages(own, 0, countOf(settings));
  await using one = await openLivePages(own, 1, countOf(settings));
  await using many = await openLivePages(own, livePagesOf(settings), countOf(settings));
  const before = await many.queries();
  const figures = await compareCpuTimes(
    { base: base?.changeOthers, none: none.changeOthers, one: one.changeOthers, many: many.changeOthers },
    [
      ['one', 'base'],
      ['one', 'none'],
      ['many', 'none'],
    ],
    settings,
  );
  return { ...figures, queries: (await many.queries()) - before };
}

async function tenant({ settings }: Context): Promise<Figures> {
  const [own] = await versionsOf(settings);
  await using page = await openTenants(own, countOf(settings));
  await using sqlite = openSqliteTenants(countOf(settings));
  const loads = { page: withCallers(page), sqlite: withCallers(sqlite) };
  return await compareCpuTimes(loads, [['page', 'sqlite']], settings);
}

async function offset({ settings }: Context): Promise<Figures> {
  const count = settings.smoke ? BATCH : OFFSET_ENTRIES;
  const [own] = await versionsOf(settings);
  await using orders = await openOrders(own, 'indexed', count, 1);
  const loads = { lastPage: () => orders.pageAt(count - PAGE), firstPage: () => orders.pageAt(0) };
  return await compareCpuTimes(loads, [['lastPage', 'firstPage']], settings);
}

/** Returns the unbuilt index of a shard on this thread. */
function shardOf(count: number): Indexes {
  loadNative('auto');
  const port = new KvPort(new KvMachine());
  port.requireVersion(KV_VERSION_REQUIRED);
  for (let id = 0; id < count; id++)
    port.call('apply', encodeAtomic([], [item.put(encodeUtf8(`{order:${id}}order`), json.encode(orderOf(id)))]));
  const indexes = { byStatus: { of: 'order', by: (order: Order) => [order.status, order.at] } };
  return new Indexes({ indexes } as AnyDefinition, port.kv, () => {});
}

function rebuild(indexes: Indexes): number {
  indexes.reset();
  indexes.finish();
  return indexes.all[0].entries.count;
}

function liveBytes(): number {
  freeDeadBuffers();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}

/** The times are per order, so a linear build has the ratio 1. */
async function build({ settings }: Context): Promise<Figures> {
  const count = countOf(settings);
  const [few, many] = [count, 10 * count].map(shardOf);
  const before = liveBytes();
  rebuild(few);
  const memory = {
    bytesPerEntry: (liveBytes() - before) / count,
    countedBytesPerEntry: few.all[0].entries.bytes / count,
  };
  const database = fillSqlite(count);
  const sqlite = (): number => {
    database.exec(`DROP INDEX IF EXISTS byStatus; ${CREATE_INDEX}`);
    return count;
  };
  const loads = { build: () => rebuild(few), tenfold: () => rebuild(many), sqlite };
  const figures = await compareCpuTimes(
    loads,
    [
      ['tenfold', 'build'],
      ['build', 'sqlite'],
    ],
    settings,
    BUILD_ROUNDS,
  );
  database.close();
  return { ...figures, ...memory };
}
