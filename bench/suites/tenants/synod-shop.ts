/** The wholesaler on a handle that runs machine.ts. */
import { type Shop, type Sums, type Visit, WAREHOUSES, warehouseName } from './shop.ts';

export interface ShopHandle {
  propose(key: string, command: unknown): Promise<unknown>;
  read(key: string, query: unknown): Promise<unknown>;
}

const keyOf = ({ warehouse, district }: Visit): string => `{${warehouse}}district:${district}`;

export function synodShop(handle: ShopHandle): Shop {
  return {
    order: (visit, lines) => handle.propose(keyOf(visit), { type: 'order', customer: visit.customer, lines }),
    pay: (visit, amount) => handle.propose(keyOf(visit), { type: 'pay', customer: visit.customer, amount }),
    lastOrder: (visit) => handle.read(keyOf(visit), { type: 'lastOrder', customer: visit.customer }),
    async sums() {
      const parts: Sums[] = [];
      for (let n = 0; n < WAREHOUSES; n++)
        parts.push((await handle.read(`{${warehouseName(n)}}warehouse:0`, null)) as Sums);
      return parts;
    },
  };
}
