/**
 * A wholesaler in the manner of TPC-C, in which each warehouse is a partition. An order takes its lines from the stock of
 * its own warehouse with `call`, and from that of another with `send`. `synod tune --machine` can load this module too.
 */
import { combineMachines, defineMachine } from '../../../src/index.ts';
import {
  CUSTOMERS,
  DISTRICTS,
  ITEMS,
  type Line,
  ORDERS_KEPT,
  RESTOCK_BELOW,
  RESTOCK_UNITS,
  type Sums,
} from './shop.ts';

interface Stock {
  left: number;
  sold: number;
}

interface Order {
  id: number;
  customer: number;
  lines: Line[];
}

const stock = defineMachine({
  state: 'store',
  apply: {
    take(state, { units }: { units: number }) {
      const { left, sold } = (state.get('stock') as Stock | undefined) ?? { left: 0, sold: 0 };
      const added = left - units < RESTOCK_BELOW ? RESTOCK_UNITS : 0;
      state.put('stock', { left: left - units + added, sold: sold + units });
    },
  },
  query: (state) => (state.get('stock') as Stock | undefined)?.sold ?? 0,
});

const order = defineMachine({
  state: 'store',
  apply: { put: (state, command: { order: Order }) => state.put('order', command.order) },
  query: (state) => state.get('order') ?? null,
  indexes: { byCustomer: { of: 'order', by: ({ customer, id }: Order) => [customer, id] } },
});

const customer = defineMachine({
  state: 'store',
  apply: {
    credit(state, { amount }: { amount: number }) {
      const paid = ((state.get('paid') as number | undefined) ?? 0) + amount;
      state.put('paid', paid);
      return paid;
    },
  },
  query: (state) => state.get('paid') ?? 0,
});

const warehouse = defineMachine({
  state: 'store',
  apply: {
    credit: (state, { amount }: { amount: number }) =>
      state.put('paid', ((state.get('paid') as number | undefined) ?? 0) + amount),
  },
  query(state, _: null, { read }): Sums {
    const sum = (count: number, at: (n: number) => unknown): number =>
      Array.from({ length: count }, (_, n) => at(n) as number).reduce((total, one) => total + one);
    const ofDistricts = (name: string): number => sum(DISTRICTS, (n) => read(`district:${n}`, { type: 'total', name }));
    return {
      orders: ofDistricts('orders'),
      units: sum(ITEMS, (n) => read(`stock:${n}`, null)),
      paidToWarehouses: (state.get('paid') as number | undefined) ?? 0,
      paidToDistricts: ofDistricts('paid'),
      paidByCustomers: sum(DISTRICTS * CUSTOMERS, (n) => read(`customer:${n}`, null)),
    };
  },
});

const district = defineMachine({
  state: 'store',
  apply: {
    order(state, { customer, lines }: { customer: number; lines: Line[] }, { call, send, key, partition }) {
      const id = ((state.get('orders') as number | undefined) ?? 0) + 1;
      state.put('orders', id);
      for (const [item, units, supplier = partition] of lines) {
        if (supplier === partition) call(`stock:${item}`, { type: 'take', units });
        else send(`stock:${item}`, { type: 'take', units }, { partition: supplier as string });
      }
      call(`order:${key}/${id % ORDERS_KEPT}`, { type: 'put', order: { id, customer, lines } });
      return id;
    },
    pay(state, { customer, amount }: { customer: number; amount: number }, { call }) {
      state.put('paid', ((state.get('paid') as number | undefined) ?? 0) + amount);
      call('warehouse:0', { type: 'credit', amount });
      return call(`customer:${customer}`, { type: 'credit', amount });
    },
  },
  query: {
    lastOrder: (_, { customer }: { customer: number }, { index }) =>
      index('byCustomer').list([customer], { reverse: true, limit: 1 })[0]?.value ?? null,
    total: (state, { name }: { name: string }) => state.get(name) ?? 0,
  },
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({
  name: 'tenants',
  version: 1,
  transactions: 'partitioned',
  kinds: { 'district:': district, 'stock:': stock, 'order:': order, 'customer:': customer, 'warehouse:': warehouse },
});
