/**
 * The cost of one command of a store-backed machine, for three shapes of work under 10,000 routing keys. Each runs on
 * three durable replicas, as a Lua script on one Redis server that fsyncs, and once in plain JavaScript on a Map of JSON
 * texts, which is the floor for one replica.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { Histogram } from '../../../src/base/histogram.ts';
import type { Machine, openCluster } from '../../../src/index.ts';
import type { Context } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { sampleRate } from '../../harness/sampling.ts';
import { PromiseLoad } from '../../loads/promise-load.ts';
import { missingRedis, startRedis } from '../../peers/redis.ts';

const CALLERS = 4096;
const KEYS = Array.from({ length: 10_000 }, (_, n) => `user-${n}`);
const ROUNDS = 5;
const FLOOR_BATCH = 1000;

interface State {
  // biome-ignore lint/suspicious/noExplicitAny: reason: the stored values are JSON
  get(name: string): any;
  put(name: string, value: unknown): void;
}

interface Command {
  amount: number;
  order: number;
}

interface Shape {
  /** Its source text becomes the machine, so it may use nothing from outside. */
  apply: (state: State, command: Command, context: { key: string }) => unknown;
  /** The same work, with the routing key in KEYS[1] and the command as JSON in ARGV[1]. It returns JSON. */
  script: string;
}

const ADD_IN_LUA = `local command = cjson.decode(ARGV[1])
  local function add(name, amount) return redis.call('INCRBY', '{' .. KEYS[1] .. '}' .. name, amount) end`;

export const SHAPES = {
  /** One number is read and written. */
  number: {
    apply: (state, { amount }) => {
      const balance = (state.get('balance') ?? 0) + amount;
      state.put('balance', balance);
      return balance;
    },
    script: `${ADD_IN_LUA} return cjson.encode(add('balance', command.amount))`,
  },
  /** Three fields change in an object of about 300 bytes. */
  object: {
    apply: (state, { amount, order }, context) => {
      const profile = state.get('profile') ?? {
        ...{ name: `The customer ${context.key}`, email: `${context.key}@example.com`, plan: 'standard', active: true },
        ...{ balance: 0, orders: 0, lastOrder: 0, tags: ['newsletter', 'returning'], createdAt: 1700000000000 },
        address: { street: '12 Example Street', city: 'Exampleton', zip: '12345', country: 'NZ' },
      };
      profile.balance += amount;
      profile.orders += 1;
      profile.lastOrder = Math.max(order, profile.lastOrder);
      state.put('profile', profile);
      return { balance: profile.balance, orders: profile.orders };
    },
    script: `local command, key = cjson.decode(ARGV[1]), '{' .. KEYS[1] .. '}profile'
      local stored = redis.call('GET', key)
      local profile = stored and cjson.decode(stored) or {
        name = 'The customer ' .. KEYS[1], email = KEYS[1] .. '@example.com', plan = 'standard', active = true,
        balance = 0, orders = 0, lastOrder = 0, tags = { 'newsletter', 'returning' }, createdAt = 1700000000000,
        address = { street = '12 Example Street', city = 'Exampleton', zip = '12345', country = 'NZ' } }
      profile.balance = profile.balance + command.amount
      profile.orders = profile.orders + 1
      profile.lastOrder = math.max(command.order, profile.lastOrder)
      redis.call('SET', key, cjson.encode(profile))
      return cjson.encode({ balance = profile.balance, orders = profile.orders })`,
  },
  /** Five numbers are read and written, one of them under a name that varies. */
  'five-keys': {
    apply: (state, { amount, order }) => {
      const add = (name: string, by: number): number => {
        const sum = (state.get(name) ?? 0) + by;
        state.put(name, sum);
        return sum;
      };
      add('count', 1);
      add('points', 2 * amount);
      add('fees', 3);
      add(`month/${order % 12}`, amount);
      return add('balance', amount);
    },
    script: `${ADD_IN_LUA}
      add('count', 1) add('points', 2 * command.amount) add('fees', 3) add('month/' .. command.order % 12, command.amount)
      return cjson.encode(add('balance', command.amount))`,
  },
} satisfies Record<string, Shape>;

interface Side {
  call(key: string, command: Command): unknown;
  isSynchronous?: boolean;
}

function floorOf({ apply }: Shape): Side {
  const routes = new Map(KEYS.map((key) => [key, new Map<string, string>()]));
  let texts = new Map<string, string>();
  const state: State = {
    get: (name) => (texts.has(name) ? JSON.parse(texts.get(name) as string) : undefined),
    put: (name, value) => void texts.set(name, JSON.stringify(value)),
  };
  const copy = <Value>(value: Value): Value => JSON.parse(JSON.stringify(value));
  const call: Side['call'] = (key, command) => {
    texts = routes.get(key) as Map<string, string>;
    return copy(apply(state, copy(command), { key }));
  };
  return { call, isSynchronous: true };
}

async function openSynod({ apply }: Shape, entry: string, { scratch }: Context): Promise<Side & AsyncDisposable> {
  const source = `import { defineMachine } from '${entry}';
    export default defineMachine({ state: 'store', query: () => null, apply: ${apply} });`;
  const build = (await import(entry)) as { openCluster: typeof openCluster };
  const machine = `data:text/javascript,${encodeURIComponent(source)}`;
  const cluster = await build.openCluster<Machine<unknown, unknown, unknown>>({ directory: scratch(), machine });
  return { call: cluster.propose, [Symbol.asyncDispose]: () => cluster.close() };
}

async function openRedis({ script }: Shape, { scratch }: Context): Promise<Side & AsyncDisposable> {
  const { Redis } = await import('ioredis');
  const { port, stop } = await startRedis(scratch());
  const redis = new Redis({ host: '127.0.0.1', port: Number(port), enableAutoPipelining: true });
  const close = async (): Promise<void> => {
    redis.disconnect();
    await stop();
  };
  try {
    const hash = String(await redis.script('LOAD', script));
    const parse = (reply: unknown): unknown => JSON.parse(reply as string);
    const call: Side['call'] = (key, command) => redis.evalsha(hash, 1, key, JSON.stringify(command)).then(parse);
    return { call, [Symbol.asyncDispose]: close };
  } catch (error) {
    await close();
    throw error;
  }
}

/** Runs a side for about `ms` milliseconds, and returns its commands per second. */
function measure({ call, isSynchronous }: Side, ms: number): Promise<number> {
  let order = 0;
  const next = (): unknown => call(KEYS[(++order * 7919) % KEYS.length], { amount: 1 + (order % 97), order });
  const batch = (): number => {
    for (let i = 0; i < FLOOR_BATCH; i++) next();
    return FLOOR_BATCH;
  };
  if (isSynchronous === true) return sampleRate(batch, ms);
  return sampleRate(async () => {
    const load = new PromiseLoad(next as () => Promise<unknown>, CALLERS, new Histogram());
    load.start();
    await delay(ms);
    await load.stop();
    if (load.error !== undefined) throw load.error;
    return load.completed;
  }, 0);
}

/** `own` and `base` are the URLs of the entry points of the Synod builds. */
export async function compareShape(
  shape: Shape,
  own: string,
  base: string | undefined,
  context: Context,
): Promise<Figures> {
  const { smoke, seconds } = context.settings;
  const redisMissing = missingRedis();
  await using synod = await openSynod(shape, own, context);
  await using earlier = base === undefined ? undefined : await openSynod(shape, base, context);
  await using redis = redisMissing === undefined ? await openRedis(shape, context) : undefined;
  const sides = [synod, floorOf(shape), earlier, redis].map((side) => side && { side, rates: [] as number[] });
  const present = sides.filter((one) => one !== undefined);
  for (const amount of [5, 7]) {
    const replies = await Promise.all(present.map(({ side }) => side.call(KEYS[0], { amount, order: amount })));
    if (!replies.every((reply) => isDeepStrictEqual(reply, replies[0])))
      throw new Error(`The sides do different work: they replied ${JSON.stringify(replies)}.`);
  }
  // Rounds below 1 warm up, and each round reverses the order.
  for (let round = smoke ? ROUNDS : -1; round <= ROUNDS; round++)
    for (const { side, rates } of present.reverse()) {
      const rate = await measure(side, (1000 * seconds) / ROUNDS);
      if (round > 0) rates.push(rate);
    }
  const [rate, floorRate, baseRate, redisRate] = sides.map(
    (one) => one?.rates.sort((a, b) => a - b)[one.rates.length >> 1] ?? 0,
  );
  return {
    ...{ opsPerSecond: rate, floorPerSecond: floorRate, ofFloor: rate / floorRate },
    ...(earlier && { basePerSecond: baseRate, timesBase: rate / baseRate }),
    ...(redis === undefined ? { redisMissing } : { redisPerSecond: redisRate, timesRedis: rate / redisRate }),
  };
}
