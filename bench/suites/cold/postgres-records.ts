/** The same ledger in PostgreSQL. One statement posts a batch. */
import pg from 'pg';
import { POSTGRES_USER } from '../../peers/postgres.ts';
import { HOST } from '../../peers/servers.ts';
import { ACCOUNTS_PER_TENANT, batchFrom, idOf, type Records, TENANTS, tenantOf, transferOf } from './records.ts';

/** The lock orders the batches of a tenant, as its partition does in Synod. Without it, they would deadlock. */
export const LEDGER_SCHEMA = `
  create table accounts (tenant int, id int, balance bigint, primary key (tenant, id)) with (fillfactor = 70);
  insert into accounts select tenant, id, 0
    from generate_series(0, ${TENANTS - 1}) tenant, generate_series(0, ${ACCOUNTS_PER_TENANT - 1}) id;
  create table transfers (tenant int, id uuid, debit int, credit int, amount bigint, memo text, primary key (tenant, id));
  create index on transfers (tenant, debit, amount);
  create index on transfers (tenant, credit, amount);
  analyze accounts;
  create function post(book int, batch json) returns void language plpgsql as $$
    begin
      perform pg_advisory_xact_lock(book);
      with added as (
        insert into transfers
          select book, id, debit, credit, amount, memo from json_populate_recordset(null::transfers, batch)
          on conflict do nothing returning debit, credit, amount
      ), changes as (
        select id, sum(amount) amount
          from (select debit id, -amount amount from added union all select credit, amount from added) sides group by id
      )
      update accounts set balance = balance + changes.amount from changes where tenant = book and accounts.id = changes.id;
    end $$`;

export function postgresLedger(port: number): Records {
  const pool = new pg.Pool({ host: HOST, port, user: POSTGRES_USER, database: 'postgres', idleTimeoutMillis: 0 });
  const select = 'select * from transfers where tenant = $1 and id = $2';
  return {
    append(first) {
      const values = [tenantOf(first), JSON.stringify(batchFrom(first).map(transferOf))];
      return pool.query({ name: 'post', text: 'select post($1, $2)', values });
    },
    async has(number) {
      const { rows } = await pool.query({ name: 'get', text: select, values: [tenantOf(number), idOf(number)] });
      return Number(rows[0]?.amount) === number + 1;
    },
    count: async () => Number((await pool.query('select count(*) from transfers')).rows[0].count),
  };
}
