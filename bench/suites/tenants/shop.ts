/** The size of the wholesaler, and what a caller needs from each system that runs it. */

export const WAREHOUSES = 64;
/** The districts and items of a warehouse, and the customers of a district. */
export const [DISTRICTS, ITEMS, CUSTOMERS] = [10, 2000, 300];
/** A district overwrites its oldest order beyond this many, so that the state stops growing. */
export const ORDERS_KEPT = 100;
/** As in TPC-C, stock that runs low is refilled at once. */
export const [RESTOCK_BELOW, RESTOCK_UNITS] = [10, 91];

/** A line of an order. It names a supplier only if that is another warehouse. */
export type Line = [item: number, units: number, supplier?: string];

/** `customer` is a number within the warehouse, and belongs to the district. */
export interface Visit {
  warehouse: string;
  district: number;
  customer: number;
}

export interface Sums {
  orders: number;
  units: number;
  paidToWarehouses: number;
  paidToDistricts: number;
  paidByCustomers: number;
}

export interface Shop {
  order(visit: Visit, lines: Line[]): Promise<unknown>;
  pay(visit: Visit, amount: number): Promise<unknown>;
  lastOrder(visit: Visit): Promise<unknown>;
  /** Returns what each warehouse has stored, or one total. */
  sums(): Promise<Sums[]>;
}

export const warehouseName = (n: number): string => `w${n}`;

export const noSums = (): Sums => ({
  orders: 0,
  units: 0,
  paidToWarehouses: 0,
  paidToDistricts: 0,
  paidByCustomers: 0,
});

/** Returns a sentence about the first sum in which the stored parts differ from the acknowledged ones, if any. */
export function wrongSum(stored: readonly Sums[], acknowledged: readonly Sums[]): string | undefined {
  for (const name of Object.keys(noSums()) as (keyof Sums)[]) {
    const [found, expected] = [stored, acknowledged].map((parts) => parts.reduce((sum, part) => sum + part[name], 0));
    if (found !== expected) return `The sum ${name} is ${found}, but the acknowledged calls add up to ${expected}.`;
  }
  return undefined;
}
