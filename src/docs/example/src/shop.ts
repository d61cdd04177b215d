/** The shop's rules. Every replica runs this module, so it must not import the server. */
import { combineMachines, defineMachine, refusal } from 'synod';

export const CATALOG = ['lamp', 'desk', 'chair'];
export const NEW_STOCK = { available: 20, reserved: 0, sold: 0 };
export const PAY_WITHIN_MS = 60_000;

export type Stock = typeof NEW_STOCK;
type Item = { sku: string; units: number };
export type Order = Item & { status: 'open' | 'paid' | 'expired'; placedAt: number };

const article = defineMachine({
  state: 'store',
  apply: {}, // Callers have no command here. Only other handlers reach `onMessage`.
  onMessage: {
    move(state, { units, from, to }: { units: number; from: keyof Stock; to: keyof Stock }) {
      const stock = state.get<Stock>('stock') ?? NEW_STOCK;
      if (stock[from] === 0) throw refusal('SOLD_OUT', 'This article is sold out.');
      if (units > stock[from]) throw refusal('SOLD_OUT', `The shop had only ${stock[from]} left.`);
      state.put('stock', { ...stock, [from]: stock[from] - units, [to]: stock[to] + units });
    },
  },
  query: (state) => state.get<Stock>('stock') ?? NEW_STOCK,
});

const order = defineMachine({
  state: 'store',
  apply: {
    checkout(state, { sku, units }: Item, { call, setTimer }) {
      if (!CATALOG.includes(sku)) throw refusal('INVALID', `The shop has no article "${sku}".`);
      if (!Number.isInteger(units) || units < 1) throw refusal('INVALID', 'The units must be a positive integer.');
      const placed = state.get<Order>('order');
      if (placed?.sku === sku && placed.units === units) return placed.status; // A repetition changes nothing.
      if (placed) throw refusal('EXISTS', 'Another order has this id.');
      call<typeof article>(`article:${sku}`, { type: 'move', units, from: 'available', to: 'reserved' });
      state.put('order', { sku, units, status: 'open', placedAt: Date.now() } satisfies Order);
      setTimer('expiry', PAY_WITHIN_MS);
      return 'open';
    },
    pay(state, _command: object, { call, cancelTimer }) {
      const order = state.get<Order>('order');
      if (order?.status === 'paid') return 'paid';
      if (order?.status !== 'open') throw refusal('NOT_OPEN', 'This order has expired or does not exist.');
      call<typeof article>(`article:${order.sku}`, { type: 'move', units: order.units, from: 'reserved', to: 'sold' });
      state.put('order', { ...order, status: 'paid' });
      cancelTimer('expiry');
      return 'paid';
    },
  },
  onTimer(state, _timer, { call }) {
    const order = state.get('order') as Order;
    const { sku, units } = order;
    call<typeof article>(`article:${sku}`, { type: 'move', units, from: 'reserved', to: 'available' });
    state.put('order', { ...order, status: 'expired' });
  },
  query: (state) => state.get<Order>('order'),
  indexes: { byStatus: { of: 'order', by: ({ status, placedAt }: Order) => [status, placedAt] } },
});

// This kind stores nothing. Its query reads all that the page shows, at one moment.
const page = defineMachine({
  state: 'store',
  apply: {},
  query: (_state, _query: null, { read, index }) => ({
    articles: CATALOG.map((sku) => ({ sku, ...read<typeof article>(`article:${sku}`, null) })),
    orders: index<typeof order>('byStatus')
      .list(['open'], { limit: 100 })
      .map(({ key, value }) => ({ id: key.slice('order:'.length), ...value })),
  }),
});

export default combineMachines({
  name: 'shop',
  version: 1,
  transactions: true,
  kinds: { 'article:': article, 'order:': order, page },
});
