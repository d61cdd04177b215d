/** The suite `tenants`: its layouts, its check of the sums, and its table. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { parseFlags } from '../../../bench/harness/flags.ts';
import { tenantsTable } from '../../../bench/report/tenants-table.ts';
import { layoutsFor } from '../../../bench/suites/tenants/cases.ts';
import { Customers } from '../../../bench/suites/tenants/customers.ts';
import { noSums, type Shop, wrongSum } from '../../../bench/suites/tenants/shop.ts';
import { sqliteShop } from '../../../bench/suites/tenants/sqlite-shop.ts';
import { Prng } from '../../../src/base/prng.ts';

const test = suite('bench tenants');

test('the layouts grow with the cores, and flags replace all but the one shard', () => {
  const names = (cores: number, ...flags: string[]) =>
    layoutsFor(parseFlags(['tenants', ...flags]), cores).map(({ shards, workers }) => `${shards}x${workers}`);
  assert.equal(names(2), ['1x1', '4x1', '4x2', '16x2']);
  assert.equal(names(6), [...names(1), '8x4', '32x4']);
  assert.equal(names(2, '--shards', '6', '--workers', '3'), ['1x1', '6x3']);
  assert.equal(names(2, '--shards', '1'), ['1x1']);
});

/** Makes 1,000 calls of a shop that applies each line of another warehouse this many times. */
async function wrongSumWith(deliveries: number) {
  const stored = noSums();
  const shop: Shop = {
    async order({ warehouse }, lines) {
      stored.orders += 1;
      for (const [, units, supplier = warehouse] of lines)
        stored.units += units * (supplier === warehouse ? 1 : deliveries);
    },
    async pay(_, amount) {
      for (const name of ['paidToWarehouses', 'paidToDistricts', 'paidByCustomers'] as const) stored[name] += amount;
    },
    lastOrder: async () => null,
    sums: async () => [stored],
  };
  const customers = new Customers(shop, new Prng(1));
  for (let i = 0; i < 1000; i++) await customers.call();
  return wrongSum(await shop.sums(), [customers.acknowledged]);
}

test('the sums show lost and repeated messages', async () => {
  assert.is(await wrongSumWith(1), undefined);
  for (const deliveries of [0, 2]) assert.match(String(await wrongSumWith(deliveries)), /^The sum units is/);
});

test('SQLite stores what its calls have acknowledged', async () => {
  const shop = sqliteShop(':memory:');
  const customers = new Customers(shop, new Prng(1));
  await Promise.all(Array.from({ length: 1000 }, () => customers.call()));
  assert.ok(customers.acknowledged.units > 0);
  assert.is(wrongSum(await shop.sums(), [customers.acknowledged]), undefined);
});

test('the table has a line for each layout and for SQLite', () => {
  const row = { name: 'bench', ok: true, suite: 'tenants', case: '', setup: 'Here', shards: 4, workers: 1 } as const;
  const own = { opsPerSecond: 900, spreadPercent: 2, cpuUs: 30, oneShardTimes: 1.5, oneShardCpuTimes: 1.1 };
  const sqlite = { sqlitePerSecond: 300, sqliteCpuUs: 50, sqliteTimes: 3 };
  const lines = tenantsTable([{ ...row, ...own, ...sqlite, busiestShare: 0.45 }]).slice(2, 5);
  assert.equal(
    lines.map((line) => line.trim().split(/ {2,}/)),
    [
      ['Here'],
      ['4 shards, 1 worker', '900', '± 2 %', '1.50 ×', '30 µs', '1.10 ×', '45 %', '3.00 ×'],
      ['SQLite, no replicas', '300', '50 µs'],
    ],
  );
});

test.run();
