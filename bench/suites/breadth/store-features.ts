/** The calls of the store. Unless a feature has its own floor, the same code runs on Synod and on a Map. */
import { kv, type Store } from '../../../src/index.ts';
import { check, type HandleFeature, range, type Scene, type Side, type Variants } from './feature.ts';
import { callersOf, type Document, formOf, HOUR_MS, keyOf, LARGE_VALUE } from './inputs.ts';
import { type AnyStore, mapStore } from './map-store.ts';

interface Filled extends Scene {
  value: unknown;
  count: number;
  keys: string[];
  pairs: [string, unknown][];
  keyAt(n: number): string;
}
type Make = (store: AnyStore, filled: Filled) => Side | Promise<Side>;

const VALUES: Variants = { large: LARGE_VALUE };
const BATCHES: Variants = { small: { count: 100 }, large: { count: 10_000 } };
const LISTS: Variants = { small: { count: 1000 }, large: { count: 50_000 } };
const SHARDS: Variants = { small: { count: 10_000 }, large: { shards: 40 } };
const DICTIONARY = { codec: 'structured', shape: 'dictionary', size: 4096 } as const;
const PAGE = 20;

async function sideOn(store: AnyStore, scene: Scene, make: Make): Promise<Side> {
  const { input } = scene;
  const [{ value }, { count }] = [formOf(input), input];
  const keys = range(count, keyOf);
  const pairs = keys.map((key): [string, unknown] => [key, value]);
  await store.putMany(pairs);
  const side = await make(store, { ...scene, value, count, keys, pairs, keyAt: (n) => keys[n % count] });
  return { callers: callersOf(input), ...side };
}

function feature(variants: Variants, make: Make, { floor = make, isTagged = false } = {}): HandleFeature {
  return {
    ...variants,
    beside: 'a Map',
    load(handle, scene) {
      const prefix = isTagged ? `{${scene.input.prefix}}` : scene.input.prefix;
      const store = kv(handle, { codec: formOf(scene.input).codec, prefix }) as AnyStore;
      scene.closers.push(() => store.clear(''));
      return sideOn(store, scene, make);
    },
    floor: (_, scene) => sideOn(mapStore(formOf(scene.input)), scene, floor),
  };
}

const putWith =
  (optionsOf?: (n: number, filled: Filled) => { ttlMs?: number; id?: string }): Make =>
  (store, filled) => ({
    call: async (n) => check(await store.put(filled.keyAt(n), filled.value, optionsOf?.(n, filled))),
  });
const get: Make = (store, { keyAt }) => ({ call: async (n) => check((await store.get(keyAt(n)))?.value) });
/** Each call handles all keys, and returns their number. */
const whole = (count: number, call: () => Promise<number>): Side => ({
  callers: 1,
  entries: count,
  call: async () => check((await call()) === count),
});
const loop: Make = (store, { count }) =>
  whole(count, async () => {
    let seen = 0;
    for await (const { value } of store.list('')) if (value !== undefined) seen += 1;
    return seen;
  });

const watch: Make = async (store, { input, closers, keyAt, value }) => {
  const waiting = new Map<string, { left: number; resolve(value?: unknown): void }>();
  for (let started = 0; started < input.watchers; started++) {
    const changes = store.watch('', { initial: true });
    const ended = Promise.resolve().then(async () => {
      for await (const change of changes) {
        const waiter = waiting.get(change.type === 'put' ? change.key : change.type);
        if (waiter !== undefined && --waiter.left === 0) waiter.resolve();
      }
    });
    closers.push(() => Promise.all([changes[Symbol.asyncDispose](), ended]));
    await Promise.race([ended, new Promise((resolve) => waiting.set('ready', { left: 1, resolve }))]);
  }
  const seen = (key: string) => new Promise((resolve) => waiting.set(key, { left: input.watchers, resolve }));
  return {
    callers: 1,
    entries: callersOf(input),
    call: () => Promise.all(range(callersOf(input), (n) => Promise.all([seen(keyAt(n)), store.put(keyAt(n), value)]))),
  };
};
const putAndGets: Make = (store, { input, keyAt, value }) => ({
  async call(n) {
    await store.put(keyAt(n), value);
    for (let left = input.watchers; left > 0; left--) await store.get(keyAt(n));
  },
});

const watchLoad: Make = (store, { count }) =>
  whole(count, async () => {
    let seen = 0;
    for await (const { type } of store.watch('', { initial: true })) {
      if (type === 'ready') break;
      if (type === 'put') seen += 1;
    }
    return seen;
  });

const transaction: Make = (store, { keyAt }) => ({
  call: (n) =>
    store.transaction(async (tx) => {
      for (const key of [keyAt(2 * n), keyAt(2 * n + 1)]) tx.put(key, (await tx.get(key))?.value);
    }),
});

export const STORE_FEATURES: Readonly<Record<string, HandleFeature>> = {
  put: feature(VALUES, putWith()),
  'put-ttl': feature(
    {},
    putWith(() => ({ ttlMs: HOUR_MS })),
  ),
  'put-id': feature(
    VALUES,
    putWith((n, { input }) => ({ id: `${input.prefix}${n}` })),
  ),
  'put-if': feature({}, (store, { keyAt, value }) => ({
    call: async (n) => check(await store.put(keyAt(n), value, { if: 'present' })),
  })),
  'put-json': feature({ ...VALUES, small: { codec: 'json' } }, putWith()),
  'put-schema': feature({ ...VALUES, small: { codec: 'schema', size: 1000 } }, putWith()),
  'put-dictionary': feature({ ...VALUES, small: DICTIONARY }, putWith()),
  get: feature(VALUES, get),
  'get-bytes': feature({ ...VALUES, small: { codec: 'bytes' } }, get),
  'get-json': feature({ ...VALUES, small: { codec: 'json' } }, get),
  'get-structured': feature({ ...VALUES, small: { codec: 'structured' } }, get),
  'get-dictionary': feature({ ...VALUES, small: DICTIONARY }, get),
  delete: feature({}, (store, { value }) => ({
    entries: 2,
    call: async (n) => check((await store.put(`new-${n}`, value)) && (await store.delete(`new-${n}`))),
  })),
  increment: feature({}, (store) => ({
    call: async (n) => check(await (store as unknown as Store).increment(`sum-${n & 255}`, 1)),
  })),
  touch: feature({}, (store, { keyAt }) => ({
    call: async (n) => check(await store.touch(keyAt(n), { ttlMs: HOUR_MS })),
  })),
  update: feature({ ...VALUES, small: { codec: 'json' } }, (store, { keyAt }) => ({
    call: (n) => store.update(keyAt(n), (old) => ({ ...(old as Document), turn: (old as Document).turn + 1 })),
  })),
  transaction: feature({ small: { count: 1000 }, large: { size: 4096 } }, transaction, { isTagged: true }),
  lease: feature({}, (store) => ({ call: async () => (await store.lease({ ttlMs: HOUR_MS })).release() })),
  'put-many': feature(BATCHES, (store, { count, pairs }) =>
    whole(count, async () => (await store.putMany(pairs)).length),
  ),
  'get-many': feature(BATCHES, (store, { count, keys }) =>
    whole(count, async () => (await store.getMany(keys)).filter((entry) => entry !== undefined).length),
  ),
  clear: feature(LISTS, (store, { count, pairs }) => ({
    ...whole(count, () => store.clear('')),
    before: () => store.putMany(pairs),
  })),
  count: feature(LISTS, (store, { count }) => whole(count, () => store.count(''))),
  list: feature(LISTS, (store, { count }) => whole(count, async () => (await store.list('').toArray()).length)),
  'list-loop': feature(LISTS, loop),
  'list-page': feature(SHARDS, (store) => ({
    call: async () => check((await store.list('', { limit: PAGE }).toArray()).length === PAGE),
  })),
  'list-first': feature(SHARDS, (store, { keys }) => ({
    callers: 4,
    async call() {
      for await (const { key } of store.list('')) return check(key === keys[0]);
    },
  })),
  watch: feature(VALUES, watch, { floor: putAndGets }),
  'watch-many': feature({ small: { watchers: 20 }, large: { watchers: 200 } }, watch, { floor: putAndGets }),
  'watch-load': feature(LISTS, watchLoad, { floor: loop }),
};
