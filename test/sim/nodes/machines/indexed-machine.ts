/** Two kinds with indexes, whose functions cost time (costs.ts). The query of this module's URL selects the version. */
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { work } from '../harness/work.ts';

/** Sets the first `count` lines of an order, or deletes them if `price` is 0. A message tells a customer the price. */
export interface Lines {
  count: number;
  price: number;
  ttlMs?: number;
}

const version = Number(new URL(import.meta.url).searchParams.get('version'));

function byPrice(price: number): [number] {
  work.run(0.5);
  return [price];
}

function negate(state: StoreState): void {
  for (const { key, value } of state.list<number>()) state.put(key, -value);
}

const order = defineMachine({
  state: 'store',
  apply(state, { count, price, ttlMs }: Lines, { send }) {
    work.run(2);
    for (let i = 0; i < count; i++)
      if (price === 0) state.delete(`line${i}`);
      else state.put(`line${i}`, price + (i % 7), ttlMs === undefined ? {} : { ttlMs });
    send(`customer:${count % 5}`, { count, price });
  },
  query: () => null,
  migrations: version === 2 ? { 2: negate } : {},
  indexes: { lines: { of: 'line*', by: byPrice } },
});

const customer = defineMachine({
  state: 'store',
  apply: (state, { price }: Lines) => state.put('last', price),
  query: () => null,
  indexes: { customers: { of: 'last', by: byPrice } },
});

// biome-ignore lint/style/noDefaultExport: reason: Synod loads a machine from the default export
export default combineMachines({ name: 'indexed', version, kinds: { 'order:': order, 'customer:': customer } });
