/** The mix of calls of one process. It adds up what was acknowledged, so that the stored sums can be checked. */
import type { Prng } from '../../../src/base/prng.ts';
import {
  CUSTOMERS,
  DISTRICTS,
  ITEMS,
  type Line,
  noSums,
  type Shop,
  type Visit,
  WAREHOUSES,
  warehouseName,
} from './shop.ts';

/** These are the shares and ranges of TPC-C. Queries also take the place of its deliveries and stock levels. */
const [ORDER_SHARE, PAYMENT_SHARE, REMOTE_LINE_SHARE] = [0.45, 0.43, 0.01];
const [LINES_MIN, LINES_MAX, UNITS_MAX, AMOUNT_MAX] = [5, 15, 10, 5000];
const NAMES = Array.from({ length: WAREHOUSES }, (_, n) => warehouseName(n));

export class Customers {
  readonly acknowledged = noSums();
  readonly #shop: Shop;
  readonly #prng: Prng;

  constructor(shop: Shop, prng: Prng) {
    this.#shop = shop;
    this.#prng = prng;
  }

  call(): Promise<unknown> {
    const prng = this.#prng;
    const [home, district, share] = [prng.range(0, WAREHOUSES), prng.range(0, DISTRICTS), prng.float()];
    const visit = { warehouse: NAMES[home], district, customer: district * CUSTOMERS + prng.range(0, CUSTOMERS) };
    if (share < ORDER_SHARE) return this.#order(visit, home);
    return share < ORDER_SHARE + PAYMENT_SHARE ? this.#pay(visit) : this.#shop.lastOrder(visit);
  }

  async #order(visit: Visit, home: number): Promise<void> {
    const prng = this.#prng;
    const lines: Line[] = [];
    for (let left = prng.range(LINES_MIN, LINES_MAX + 1); left > 0; left--) {
      const line: Line = [prng.range(0, ITEMS), prng.range(1, UNITS_MAX + 1)];
      if (prng.chance(REMOTE_LINE_SHARE)) line.push(NAMES[(home + prng.range(1, WAREHOUSES)) % WAREHOUSES]);
      lines.push(line);
    }
    await this.#shop.order(visit, lines);
    this.acknowledged.orders += 1;
    for (const [, units] of lines) this.acknowledged.units += units;
  }

  async #pay(visit: Visit): Promise<void> {
    const amount = this.#prng.range(1, AMOUNT_MAX + 1);
    await this.#shop.pay(visit, amount);
    this.acknowledged.paidToWarehouses += amount;
    this.acknowledged.paidToDistricts += amount;
    this.acknowledged.paidByCustomers += amount;
  }
}
