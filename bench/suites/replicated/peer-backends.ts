/** The loads on PostgreSQL, Valkey and etcd. Each call is one round trip to the primary or leader. */
import pg from 'pg';
import { EtcdSession } from '../../peers/etcd-grpc.ts';
import { POSTGRES_USER } from '../../peers/postgres.ts';
import { HOST } from '../../peers/servers.ts';
import { connectValkey, durableWriter } from '../../peers/valkey.ts';
import { type Backend, type CallersPlan, inParts, keyOf } from './backend.ts';
import type { Load, Peer } from './cases.ts';

/** The size of each process's pool. Larger pools were no faster. */
const POSTGRES_CONNECTIONS: Readonly<Record<Load, number>> = { put: 32, tpcb: 16 };
const READS_AT_ONCE = 500;

/** As in pgbench, the history has no index. The most contended row is locked last. */
export const POSTGRES_SCHEMA = `
  create table entries (id int primary key, n text) with (fillfactor = 70);
  create table accounts (id int primary key, n bigint) with (fillfactor = 90);
  create table tellers (id int primary key, n bigint);
  create table branches (id int primary key, n bigint);
  create table history (id int, n int, account int, teller int, branch int, at timestamp);
  create function pay(payment int, delta int, account int, teller int, branch int) returns bigint language plpgsql as $$
    declare balance bigint;
    begin
      update accounts set n = n + delta where id = account returning n into balance;
      insert into history values (payment, delta, account, teller, branch, now());
      update tellers set n = n + delta where id = teller;
      update branches set n = n + delta where id = branch;
      return balance;
    end $$`;

const VALKEY_PAY = `local balance = redis.call('INCRBY', KEYS[1], ARGV[1])
  redis.call('INCRBY', KEYS[2], ARGV[1])
  redis.call('INCRBY', KEYS[3], ARGV[1])
  redis.call('SET', KEYS[4], ARGV[2])
  return balance`;

export const OPEN_PEER: Readonly<Record<Peer, (plan: CallersPlan) => Backend | Promise<Backend>>> = {
  postgres: openPostgres,
  valkey: openValkey,
  etcd: openEtcd,
};

function openPostgres({ load, ports: [port] }: CallersPlan): Backend {
  const [max, user] = [POSTGRES_CONNECTIONS[load], POSTGRES_USER];
  const pool = new pg.Pool({ host: HOST, port, user, database: 'postgres', max, idleTimeoutMillis: 0 });
  const upsert = 'insert into entries values ($1, $2) on conflict (id) do update set n = $2';
  return {
    // A statement with a name is prepared once per connection.
    put: (id, value) => pool.query({ name: 'put', text: upsert, values: [id, value] }),
    pay: ({ id, account, teller, branch, delta }) =>
      pool.query({ name: 'pay', text: 'select pay($1, $2, $3, $4, $5)', values: [id, delta, account, teller, branch] }),
    fill: (table, ids) => pool.query(`insert into ${table} select unnest($1::int[]), 0`, [ids]),
    async read(table, ids) {
      const { rows } = await pool.query(`select n from ${table} join unnest($1::int[]) as id using (id)`, [ids]);
      return rows.map(({ n }) => Number(n));
    },
  };
}

async function openValkey({ ports: [port] }: CallersPlan): Promise<Backend> {
  const [client, write] = [connectValkey(port), durableWriter(port)];
  const script = String(await client.script('LOAD', VALKEY_PAY));
  return {
    put: (id, value) => write('set', keyOf('entries', id), value),
    pay: ({ id, account, teller, branch, delta }) =>
      write(
        ...['evalsha', script, 4, keyOf('accounts', account), keyOf('tellers', teller), keyOf('branches', branch)],
        ...[keyOf('history', id), delta, `${delta},${account},${teller},${branch},${Date.now()}`],
      ),
    fill: (table, ids) => write('mset', ...ids.flatMap((id) => [keyOf(table, id), 0])),
    read: (table, ids) =>
      inParts(ids, READS_AT_ONCE, async (part) =>
        (await client.mget(part.map((id) => keyOf(table, id)))).map((text) => Number.parseInt(text ?? '', 10)),
      ),
  };
}

function openEtcd({ ports: [port] }: CallersPlan): Backend {
  const etcd = new EtcdSession(`http://${HOST}:${port}`);
  return {
    put: (id, value) => etcd.put(keyOf('entries', id), value),
    pay: () => Promise.reject(new Error('etcd cannot add to a number.')),
    fill: (table, ids) => etcd.commit(ids.map((id) => [keyOf(table, id), '0'])),
    async read(table, ids) {
      const values = await etcd.range(`${table[0]}:`, `${table[0]};`);
      return ids.map((id) => Number(values.get(keyOf(table, id))));
    },
  };
}
