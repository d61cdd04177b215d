import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openTestCluster, simulate } from 'synod/testing';
import machine, { CATALOG, checkout, FIRST_STOCK, type Order, PAY_WITHIN_MS, type Stock } from './shop.ts';

test('a checkout without enough stock leaves no order', async (t) => {
  const shop = await openTestCluster({ machine });
  t.after(() => shop.close());
  await assert.rejects(shop.proposeAtomic(checkout('1', 'lamp', FIRST_STOCK + 1)), { machineCode: 'SOLD_OUT' });
  assert.equal(await shop.read('order:1', null), undefined);
});

test('a paid order keeps its units, and an unpaid one returns them', async (t) => {
  const shop = await openTestCluster({ machine });
  t.after(() => shop.close());
  await shop.proposeAtomic(checkout('1', 'lamp', 2));
  await shop.proposeAtomic(checkout('2', 'lamp', 3));
  await shop.propose('order:1', { type: 'pay' });
  assert.equal(await shop.index('byStatus').count(['open']), 1);
  await shop.advance(PAY_WITHIN_MS);
  await shop.delivered();
  assert.equal(await shop.index('byStatus').count(['open']), 0);
  assert.deepEqual(await shop.read('article:lamp', null), { available: FIRST_STOCK - 2, reserved: 0, sold: 2 });
});

test('the reserved units match the open orders through crashes and partitions', async () => {
  const { commands, rejected } = await simulate(machine, {
    seeds: 10,
    call: ({ chance, integer, pick }) =>
      chance(0.7)
        ? checkout(`${integer(1, 30)}`, pick(CATALOG), integer(1, 4))
        : [`order:${integer(1, 30)}`, { type: 'pay' }],
    settled(states) {
      let difference = 0;
      for (const state of states('article:').values()) difference += state.get<Stock>('stock')?.reserved ?? 0;
      for (const state of states('order:').values()) {
        const order = state.get<Order>('order');
        if (order?.status === 'open') difference -= order.units;
      }
      return difference === 0;
    },
  });
  assert.ok(rejected < commands);
});
