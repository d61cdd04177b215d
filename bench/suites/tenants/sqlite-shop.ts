/**
 * The wholesaler in SQLite, on the callers' thread, with typed columns and prepared statements. The calls of one turn of
 * the event loop share a transaction, and so a flush.
 */
import { DatabaseSync, type StatementSync } from 'node:sqlite';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { ORDERS_KEPT, RESTOCK_BELOW, RESTOCK_UNITS, type Shop, type Sums } from './shop.ts';

/** The cache holds all data. */
const SCHEMA = `
  PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA cache_size = -262144; PRAGMA temp_store = MEMORY;
  CREATE TABLE warehouses (w TEXT PRIMARY KEY, paid INT) WITHOUT ROWID;
  CREATE TABLE districts (w TEXT, id INT, orders INT, paid INT, PRIMARY KEY (w, id)) WITHOUT ROWID;
  CREATE TABLE customers (w TEXT, id INT, paid INT, PRIMARY KEY (w, id)) WITHOUT ROWID;
  CREATE TABLE stock (w TEXT, id INT, remaining INT, sold INT, PRIMARY KEY (w, id)) WITHOUT ROWID;
  CREATE TABLE orders (w TEXT, district INT, place INT, id INT, customer INT, lines TEXT, PRIMARY KEY (w, district, place))
    WITHOUT ROWID;
  CREATE INDEX byCustomer ON orders (w, customer, id)`;

/** The parameters have no names, because binding by name would slow SQLite down. */
const STATEMENTS = {
  numberOrder: 'INSERT INTO districts VALUES (?, ?, 1, 0) ON CONFLICT DO UPDATE SET orders = orders + 1',
  orderNumber: 'SELECT orders FROM districts WHERE w = ? AND id = ?',
  take: `INSERT INTO stock VALUES (?, ?, ?, ?) ON CONFLICT DO UPDATE SET sold = sold + excluded.sold,
    remaining = remaining - excluded.sold + iif(remaining - excluded.sold < ${RESTOCK_BELOW}, ${RESTOCK_UNITS}, 0)`,
  putOrder: 'REPLACE INTO orders VALUES (?, ?, ?, ?, ?, ?)',
  payWarehouse: 'INSERT INTO warehouses VALUES (?, ?) ON CONFLICT DO UPDATE SET paid = paid + excluded.paid',
  payDistrict: 'INSERT INTO districts VALUES (?, ?, 0, ?) ON CONFLICT DO UPDATE SET paid = paid + excluded.paid',
  payCustomer: 'INSERT INTO customers VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET paid = paid + excluded.paid',
  paid: 'SELECT paid FROM customers WHERE w = ? AND id = ?',
  lastOrder: 'SELECT id, customer, lines FROM orders WHERE w = ? AND customer = ? ORDER BY id DESC LIMIT 1',
  sums: `SELECT total(orders) AS orders, total(paid) AS paidToDistricts, (SELECT total(sold) FROM stock) AS units,
    (SELECT total(paid) FROM warehouses) AS paidToWarehouses, (SELECT total(paid) FROM customers) AS paidByCustomers
    FROM districts`,
};

/** @param path A file, or ':memory:'. */
export function sqliteShop(path: string): Shop {
  const database = new DatabaseSync(path);
  database.exec(SCHEMA);
  const prepared = Object.entries(STATEMENTS).map(([name, text]) => [name, database.prepare(text)]);
  const sql: Record<keyof typeof STATEMENTS, StatementSync> = Object.fromEntries(prepared);
  let committed: Promise<void> | undefined;
  const transact = async <T>(work: () => T): Promise<T> => {
    if (committed === undefined) database.exec('BEGIN');
    committed ??= nextTurn().then(() => {
      committed = undefined;
      database.exec('COMMIT');
    });
    const result = work();
    await committed;
    return result;
  };
  return {
    order: ({ warehouse, district, customer }, lines) =>
      transact(() => {
        sql.numberOrder.run(warehouse, district);
        const id = Number(sql.orderNumber.get(warehouse, district)?.['orders']);
        for (const [item, units, w = warehouse] of lines) sql.take.run(w, item, RESTOCK_UNITS - units, units);
        sql.putOrder.run(warehouse, district, id % ORDERS_KEPT, id, customer, JSON.stringify(lines));
        return id;
      }),
    pay: ({ warehouse, district, customer }, amount) =>
      transact(() => {
        sql.payWarehouse.run(warehouse, amount);
        sql.payDistrict.run(warehouse, district, amount);
        sql.payCustomer.run(warehouse, customer, amount);
        return sql.paid.get(warehouse, customer)?.['paid'];
      }),
    lastOrder: ({ warehouse, customer }) =>
      transact(() => {
        const row = sql.lastOrder.get(warehouse, customer);
        return row === undefined ? null : { ...row, lines: JSON.parse(String(row['lines'])) };
      }),
    sums: async () => [sql.sums.get() as unknown as Sums],
  };
}
