import assert from 'node:assert/strict';
import { test } from 'node:test';
import { openTestCluster, simulate } from 'synod/testing';
import machine, { CATALOG, NEW_STOCK, type Order, PAY_WITHIN_MS, type Stock } from './shop.ts';

test('a refused or repeated checkout reserves nothing, and no caller can move stock', async (t) => {
  const shop = await openTestCluster({ machine });
  t.after(() => shop.close());
  const checkout = (units: number) => shop.propose('order:1', { type: 'checkout', sku: 'lamp', units });
  await assert.rejects(checkout(21), { machineCode: 'SOLD_OUT' });
  await assert.rejects(checkout(-1), { machineCode: 'INVALID' });
  await Promise.all([checkout(2), checkout(2)]);
  await assert.rejects(checkout(3), { machineCode: 'EXISTS' });
  // @ts-expect-error The compiler refuses this too.
  await assert.rejects(shop.propose('article:lamp', { type: 'move', units: 1, from: 'available', to: 'sold' }));
  assert.deepEqual(await shop.read('article:lamp', null), { available: 18, reserved: 2, sold: 0 });
});

test('a paid order keeps its units, and an unpaid one returns them', async (t) => {
  const shop = await openTestCluster({ machine });
  t.after(() => shop.close());
  await shop.propose('order:1', { type: 'checkout', sku: 'lamp', units: 2 });
  await shop.propose('order:2', { type: 'checkout', sku: 'lamp', units: 3 });
  await shop.propose('order:1', { type: 'pay' });
  await shop.advance(PAY_WITHIN_MS);
  assert.equal(await shop.propose('order:2', { type: 'checkout', sku: 'lamp', units: 3 }), 'expired');
  const { articles, orders } = await shop.read('page', null);
  assert.deepEqual([articles[0], orders], [{ sku: 'lamp', available: 18, reserved: 0, sold: 2 }, []]);
});

test('the stock matches the orders after every command, through crashes and partitions', async () => {
  const { commands, rejected } = await simulate(machine, {
    seeds: 10,
    call: ({ chance, integer, pick }) => [
      `order:${integer(1, 30)}`,
      chance(0.7) ? { type: 'checkout', sku: pick(CATALOG), units: integer(1, 4) } : { type: 'pay' },
    ],
    invariant(_state, _key, states) {
      const orders = [...states('order:').values()].map((state) => state.get('order') as Order);
      const unitsOf = (sku: string, status: Order['status']) =>
        orders.reduce((sum, order) => (order.sku === sku && order.status === status ? sum + order.units : sum), 0);
      return CATALOG.every((sku) => {
        const { reserved, sold } = states('article:').get(`article:${sku}`)?.get<Stock>('stock') ?? NEW_STOCK;
        return reserved === unitsOf(sku, 'open') && sold === unitsOf(sku, 'paid');
      });
    },
  });
  assert.ok(rejected < commands);
});
