/**
 * The workloads' operations on Redis, through ioredis with auto-pipelining. An operation that must be atomic is one
 * script, scans use a sorted set of the keys, and jobs use BullMQ.
 */
import { Redis } from 'ioredis';
import { DEPOSIT } from '../../loads/wallet.ts';
import type { Closers } from '../calls/setup.ts';
import { type Backend, COUNTER_DIGITS } from './backend.ts';

/** A connection has one pipeline in flight, so with a single one the client and the server would take turns. */
const CONNECTIONS = 2;
const HOST = '127.0.0.1';
const INDEX = 'index';
/** Synod keeps an id for this long by default. */
const IDS_KEPT_MS = 86_400_000;

const INSERT = `redis.call('SET', KEYS[1], ARGV[1]) redis.call('ZADD', KEYS[2], 0, KEYS[1])`;
const MODIFY = `local record = redis.call('GET', KEYS[1])
  local counter = string.format('%0${COUNTER_DIGITS}d', string.sub(record, 1, ${COUNTER_DIGITS}) + 1)
  redis.call('SET', KEYS[1], counter .. string.sub(record, ${COUNTER_DIGITS + 1}))`;
export const DEPOSIT_ONCE = `local first = redis.call('GET', KEYS[2])
  if first then return tonumber(first) end
  if tonumber(ARGV[1]) < 1 then return redis.error_reply('The amount must be a positive integer.') end
  local balance = redis.call('INCRBY', KEYS[1], ARGV[1])
  redis.call('SET', KEYS[2], balance, 'PX', ${IDS_KEPT_MS})
  return balance`;

/** @param start Starts a new server, and returns its port. */
export function redisBackend(start: () => Promise<number>, stack: Closers): Backend {
  /** Returns a function that gives the connections in turn. */
  const connect = async (): Promise<() => Redis> => {
    const options = { host: HOST, port: await start(), enableAutoPipelining: true };
    const all = Array.from({ length: CONNECTIONS }, () => new Redis(options));
    stack.push(() => Promise.all(all.map((one) => one.quit())));
    let turn = 0;
    return () => all[turn++ % CONNECTIONS];
  };
  const load = async (redis: Redis, script: string): Promise<string> => String(await redis.script('LOAD', script));
  return {
    async records() {
      const next = await connect();
      const [insert, modify] = [await load(next(), INSERT), await load(next(), MODIFY)];
      return {
        read: async (key) => (await next().get(key)) ?? undefined,
        write: (key, value) => next().set(key, value),
        insert: (key, value) => next().evalsha(insert, 2, key, INDEX, value),
        async scan(from, limit) {
          const keys = await next().zrangebylex(INDEX, `[${from}`, '+', 'LIMIT', 0, limit);
          return keys.length === 0 ? [] : ((await next().mget(keys)) as string[]);
        },
        modify: (key) => next().evalsha(modify, 1, key),
      };
    },
    async sessions() {
      const next = await connect();
      return { write: (key, value, ttlMs) => next().set(key, value, 'PX', ttlMs) };
    },
    async wallets() {
      const next = await connect();
      const script = await load(next(), DEPOSIT_ONCE);
      return {
        deposit: (wallet, id) =>
          next().evalsha(script, 2, wallet, `${wallet}/${id}`, DEPOSIT.amount) as Promise<number>,
      };
    },
    async jobs(work, concurrency) {
      const { Queue, Worker } = await import('bullmq');
      // BullMQ is slower with auto-pipelining.
      const connection = { host: HOST, port: await start() };
      const jobs = new Queue('jobs', { connection, defaultJobOptions: { removeOnComplete: true } });
      const worker = new Worker<number>('jobs', async ({ data }) => work(data), { connection, concurrency });
      stack.push(() => Promise.all([worker.close(), jobs.close()]));
      return { add: (job) => jobs.add('job', job) };
    },
  };
}
