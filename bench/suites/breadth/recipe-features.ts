/** The recipes and adapters, each beside as many plain puts as it needs calls. */
import { promisify } from 'node:util';
import { KeyvSynod } from '../../../src/adapters/keyv.ts';
import { fastifySessionStore } from '../../../src/adapters/session.ts';
import { synodDriver } from '../../../src/adapters/unstorage.ts';
import { barrier, election, liveConfig, lock, queue, rateLimiter } from '../../../src/client/recipes/index.ts';
import { json, kv } from '../../../src/index.ts';
import { check, type HandleFeature, range, type Variants } from './feature.ts';
import { callersOf, type Document, documentOf, HOUR_MS } from './inputs.ts';

const NAMES = 256;
const VALUES: Variants = { large: { size: 8192 } };

function feature(puts: number, variants: Variants, load: HandleFeature['load']): HandleFeature {
  return {
    ...variants,
    beside: puts === 1 ? 'a put' : `${puts} puts`,
    load: async (handle, scene) => ({ callers: callersOf(scene.input), ...(await load(handle, scene)) }),
    floor(handle, { input }) {
      const [store, value] = [kv(handle, { codec: json, prefix: input.prefix }), documentOf(input)];
      return { callers: callersOf(input), entries: 1 / puts, call: (n) => store.put(`plain-${n % NAMES}`, value) };
    },
  };
}

export const RECIPE_FEATURES: Readonly<Record<string, HandleFeature>> = {
  lock: feature(2, {}, (handle, { input }) => ({
    call: async (n) => (await lock(handle, `${input.prefix}${n % NAMES}`)).release(),
  })),
  'lock-busy': feature(2, {}, (handle, { input }) => ({
    // Each hand-over waits for the disk, so a round with more callers would take seconds.
    callers: 8,
    call: async () => (await lock(handle, input.prefix)).release(),
  })),
  election: feature(2, {}, (handle, { input }) => ({
    call: async (n) => (await election(handle, `${input.prefix}${n % NAMES}`).campaign('me')).release(),
  })),
  barrier: feature(2, {}, (handle, { input }) => ({
    call: (n) => Promise.all(range(2, () => barrier(handle, `${input.prefix}${n}`, { parties: 2 }))),
  })),
  'rate-limit': feature(1, {}, (handle, { input }) => {
    const limiter = rateLimiter(handle, input.prefix, { limit: 100_000, perMs: 1000 });
    return { call: async (n) => check((await limiter.take(`caller-${n % NAMES}`, 1)).ok) };
  }),
  queue: feature(3, VALUES, (handle, { input, closers }) => {
    const [jobs, value, stop] = [queue<Document>(handle, input.prefix), documentOf(input), new AbortController()];
    const waiting = new Map<number, (value?: unknown) => void>();
    const run = async ({ value: { turn } }: { value: Document }): Promise<void> => {
      waiting.get(turn)?.();
      waiting.delete(turn);
    };
    const running = jobs.process(run, { concurrency: 32, signal: stop.signal });
    closers.push(() => Promise.all([stop.abort(), running]));
    return {
      call: (turn) => Promise.all([new Promise((resolve) => waiting.set(turn, resolve)), jobs.add({ ...value, turn })]),
    };
  }),
  'live-config': feature(1, VALUES, async (handle, { input, closers }) => {
    const settings = await liveConfig(handle, input.prefix, { defaults: documentOf(input) });
    closers.push(() => settings[Symbol.asyncDispose]());
    return { call: () => settings.update((now) => ({ ...now, turn: now.turn + 1 })) };
  }),
  keyv: feature(2, VALUES, (handle, { input }) => {
    const [cache, value] = [new KeyvSynod(handle), documentOf(input)];
    return {
      async call(n) {
        await cache.set(`${input.prefix}${n % NAMES}`, JSON.stringify(value), HOUR_MS);
        check(JSON.parse(String(await cache.get(`${input.prefix}${n % NAMES}`))).turn === 0);
      },
    };
  }),
  unstorage: feature(2, VALUES, (handle, { input }) => {
    const [driver, value] = [synodDriver(handle), documentOf(input)];
    return {
      async call(n) {
        await driver.setItem(`${input.prefix}${n % NAMES}`, JSON.stringify(value));
        check(JSON.parse(String(await driver.getItem(`${input.prefix}${n % NAMES}`))).turn === 0);
      },
    };
  }),
  session: feature(2, VALUES, (handle, { input }) => {
    const store = fastifySessionStore(handle);
    const [set, get] = [promisify(store.set).bind(store), promisify(store.get).bind(store)];
    const session = { ...documentOf(input), cookie: { originalMaxAge: HOUR_MS } };
    return {
      async call(n) {
        await set(`${input.prefix}${n % NAMES}`, session);
        check(await get(`${input.prefix}${n % NAMES}`));
      },
    };
  }),
};
