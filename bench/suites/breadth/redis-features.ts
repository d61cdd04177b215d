/** Pipelined commands in database 1 of the Redis port, beside a Redis that fsyncs. Only the servers' CPU time counts. */
import { Redis } from 'ioredis';
import { missingRedis, startRedis } from '../../peers/redis.ts';
import { HOST } from '../../peers/servers.ts';
import { check, type OwnFeature, range, type Side, type Variants } from './feature.ts';
import { LARGE_VALUE, textOf } from './inputs.ts';
import { cpuUsOf } from './targets.ts';

type Command = [name: string, ...words: (string | number)[]];
interface Filled {
  value: string;
  keyAt(n: number): string;
}

const CONNECTIONS = 4;
const BATCH = 32;
const VALUES: Variants = { large: LARGE_VALUE };
const COUNTING = `local n = redis.call('INCR', KEYS[1])
if n == 1 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end
return { n, redis.call('PTTL', KEYS[1]) }`;

function feature(variants: Variants, commandsOf: (filled: Filled, n: number) => Command[]): OwnFeature {
  return {
    ...variants,
    beside: 'Redis',
    async sides(targets, { input, closers }) {
      const missing = missingRedis();
      if (missing !== undefined) return `Redis cannot run, because ${missing}`;
      const redis = await startRedis(targets.scratch());
      closers.push(redis.stop);
      const filled = { value: textOf(input), keyAt: (n: number) => `${input.prefix}${n % input.count}` };
      const pipeline = input.size < LARGE_VALUE.size ? 64 : 2;
      const sideAt = async (port: number, cpuUs: () => number): Promise<Side> => {
        const clients = range(CONNECTIONS, () => new Redis({ host: HOST, port, db: 1 }));
        closers.push(() => Promise.all(clients.map((client) => client.quit())));
        const send = async (n: number, commands: Command[]): Promise<void> => {
          const replies = await clients[n % CONNECTIONS].pipeline(commands).exec();
          for (const [error, reply] of replies ?? []) {
            if (error !== null) throw error;
            check(reply !== null);
          }
        };
        for (let n = 0; n < input.count; n++) await send(n, [['set', filled.keyAt(n), filled.value]]);
        const call = (n: number) => send(n, range(pipeline, (at) => commandsOf(filled, n * pipeline + at)).flat());
        return { callers: CONNECTIONS, entries: pipeline, cpuUs, call };
      };
      const node = await targets.node(input.shards);
      return [await sideAt(node.redisPort, node.cpuUs), await sideAt(Number(redis.port), () => cpuUsOf(redis.pid))];
    },
  };
}

export const REDIS_FEATURES: Readonly<Record<string, OwnFeature>> = {
  get: feature(VALUES, ({ keyAt }, n) => [['get', keyAt(n)]]),
  set: feature(VALUES, ({ keyAt, value }, n) => [['set', keyAt(n), value]]),
  'set-ex': feature(VALUES, ({ keyAt, value }, n) => [['set', keyAt(n), value, 'EX', 3600]]),
  session: feature(VALUES, ({ keyAt }, n) => [
    ['get', keyAt(n)],
    ['expire', keyAt(n), 3600],
  ]),
  lock: feature({}, ({ keyAt }, n) => [
    ['set', `${keyAt(0)}-${n}`, 'me', 'NX', 'PX', 9000],
    ['del', `${keyAt(0)}-${n}`],
  ]),
  incr: feature({}, ({ keyAt }, n) => [['incr', `${keyAt(n)}-sum`]]),
  ttl: feature({}, ({ keyAt }, n) => [['ttl', keyAt(n)]]),
  multi: feature({}, ({ keyAt }, n) => [
    ['multi'],
    ['incr', `${keyAt(n)}-sum`],
    ['pexpire', `${keyAt(n)}-sum`, 9000],
    ['exec'],
  ]),
  script: feature({}, ({ keyAt }, n) => [['eval', COUNTING, 1, `${keyAt(n)}-sum`, 9000]]),
  mget: feature({}, ({ keyAt }, n) => [['mget', ...range(BATCH, (at) => keyAt(BATCH * n + at))]]),
  mset: feature({}, ({ keyAt, value }, n) => [
    ['mset', ...range(BATCH, (at) => [keyAt(BATCH * n + at), value]).flat()],
  ]),
  getrange: feature(VALUES, ({ keyAt }, n) => [['getrange', keyAt(n), 0, 7]]),
};
