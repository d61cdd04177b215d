/** The shop's rules. Every replica runs this module, so it must not import the server. */
import { combineMachines, defineMachine } from 'synod';

/** An unpaid order returns its units after this time. */
export const PAY_WITHIN_MS = 60_000;
export const CATALOG = ['lamp', 'desk', 'chair'] as const;
export const FIRST_STOCK = 20;

export interface Stock {
  available: number;
  reserved: number;
  sold: number;
}

export interface Order {
  sku: (typeof CATALOG)[number];
  units: number;
  status: 'open' | 'paid' | 'expired';
  placedAt: number;
}

type Units = Pick<Order, 'units'>;

const refusal = (code: string, message: string): Error => Object.assign(new Error(message), { code });
const NEW_STOCK: Stock = { available: FIRST_STOCK, reserved: 0, sold: 0 };

function move(before: Stock | undefined, units: number, from: keyof Stock, to: keyof Stock): Stock {
  const stock = before ?? NEW_STOCK;
  if (!Number.isInteger(units) || units < 1) throw refusal('UNITS', 'The units must be a positive integer.');
  if (units > stock[from]) throw refusal('SOLD_OUT', `Only ${stock[from]} units are ${from}.`);
  return { ...stock, [from]: stock[from] - units, [to]: stock[to] + units };
}

const article = defineMachine({
  state: 'store',
  apply: {
    reserve: (state, { units }: Units) => state.put('stock', move(state.get('stock'), units, 'available', 'reserved')),
  },
  // Callers cannot reach these handlers. Only orders send to them.
  onMessage: {
    sell: (state, { units }: Units) => state.put('stock', move(state.get('stock'), units, 'reserved', 'sold')),
    release: (state, { units }: Units) => state.put('stock', move(state.get('stock'), units, 'reserved', 'available')),
  },
  query: (state) => state.get<Stock>('stock') ?? NEW_STOCK,
});

const order = defineMachine({
  state: 'store',
  apply: {
    place(state, { sku, units }: Pick<Order, 'sku' | 'units'>, { setTimer }) {
      if (state.get('order') !== undefined) throw refusal('EXISTS', 'This order has already been placed.');
      state.put('order', { sku, units, status: 'open', placedAt: Date.now() } satisfies Order);
      setTimer('expiry', PAY_WITHIN_MS);
    },
    pay(state, _command: object, { cancelTimer, send }) {
      const order = state.get<Order>('order');
      if (order?.status === 'paid') return;
      if (order?.status !== 'open') throw refusal('NOT_OPEN', 'This order has expired or does not exist.');
      state.put('order', { ...order, status: 'paid' });
      cancelTimer('expiry');
      send(`article:${order.sku}`, { type: 'sell', units: order.units });
    },
  },
  onTimer(state, _timer, { send }) {
    const order = state.get('order') as Order;
    state.put('order', { ...order, status: 'expired' });
    send(`article:${order.sku}`, { type: 'release', units: order.units });
  },
  query: (state) => state.get<Order>('order'),
  indexes: { byStatus: { of: 'order', by: ({ status, placedAt }: Order) => [status, placedAt] } },
});

/** Returns the commands of a checkout, which `proposeAtomic` applies together or not at all. */
export const checkout = (id: string, sku: Order['sku'], units: number) =>
  [
    [`order:${id}`, { type: 'place', sku, units }],
    [`article:${sku}`, { type: 'reserve', units }],
  ] as const;

export default combineMachines({
  name: 'shop',
  version: 1,
  transactions: true,
  kinds: { 'article:': article, 'order:': order },
});
