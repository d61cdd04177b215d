/**
 * Measures the kv store API on three in-memory replicas, so that disk time does not hide its cost.
 *
 *   watch-10000     the time from a put until 10,000 watches of one process have received it
 *   idle-watches    sequential puts beside 10,000 watches of other keys, compared with the same puts alone
 *   watch-start     callers that each open a watch and then write: 3,000 compared with 1,000
 *   list-shards     a listing of twice `--keys` (200,000) with 64 shards, compared with 4
 *   memory          the bytes that a kv machine uses per key, including the ordered index
 */

import { assert } from '../../../src/base/assert.ts';
import { Histogram } from '../../../src/base/histogram.ts';
import { REPLY_BYTES_MAX } from '../../../src/base/limits.ts';
import { LATEST_LEVEL } from '../../../src/base/rules.ts';
import { type Cluster, kv, openCluster, type Store } from '../../../src/index.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import type { Settings } from '../../harness/flags.ts';
import { type BenchCase, type Subject, windowed } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';

const WATCHERS = 10_000;
const SEQUENTIAL_PUTS = 200;
const VALUE_BYTES = 64;
const COMMAND_BYTES_MAX = 1024;
/**
 * The memory benchmark stores this multiple of `--keys`, so that the fixed-size change history adds little to the bytes
 * per key.
 */
const MEMORY_KEYS = 10;
const encoder = new TextEncoder();

export function storeCases(): BenchCase[] {
  return [
    windowed('store', 'watch-10000', ({ settings }) => watches(settings)),
    windowed('store', 'idle-watches', ({ settings }) => idleWatches(settings)),
    windowed('store', 'watch-start', ({ settings }) => watchStarts(settings)),
    windowed('store', 'list-shards', ({ settings }) => listShards(settings)),
    { suite: 'store', name: 'memory', run: async ({ settings }) => memoryPerKey(settings) },
  ];
}

const keyOf = (index: number): string => `key-${String(index).padStart(12, '0')}`;

async function open({ replicas, shards, workers, seed }: Settings): Promise<Cluster> {
  return openCluster({ durability: 'memory', replicas, shards, workers, seed, machine: 'kv' });
}

async function watches(settings: Settings): Promise<Subject> {
  const cluster = await open(settings);
  const store = kv(cluster);
  const latency = new Histogram();
  let notifiedCount = 0;
  let onAll = (): void => {};
  const nextOfAll = (): Promise<void> => {
    notifiedCount = 0;
    return new Promise((resolve) => {
      onAll = resolve;
    });
  };
  await store.put('watched', 'x');
  // Each watch first receives the existing state, which proves that it will miss no later change.
  const begun = nextOfAll();
  const watches = Array.from({ length: WATCHERS }, () => store.watch('watched', { initial: true }));
  const loops = watches.map(async (watch) => {
    for await (const { type } of watch) {
      if (type === 'put') notifiedCount += 1;
      if (notifiedCount === WATCHERS) onAll();
    }
  });
  await begun;
  return {
    operation: 'events',
    isAsync: true,
    latency,
    async window() {
      const all = nextOfAll();
      const start = performance.now();
      await store.put('watched', 'x');
      await all;
      latency.record((performance.now() - start) * 1e3);
      return 1;
    },
    figures: () => ({ watchers: WATCHERS }),
    async close() {
      await Promise.all(watches.map((watch) => watch[Symbol.asyncDispose]()));
      await Promise.all(loops);
      await cluster.close();
    },
  };
}

/**
 * Alternates `work` with `reference`, and reports under the name `figure` how many times as long `work` takes. That is
 * the median over all pairs, because the machine's speed drifts.
 */
function comparison(
  { operation, figure, clusters }: { operation: string; figure: string; clusters: Cluster[] },
  reference: () => Promise<unknown>,
  work: () => Promise<number>,
): Subject {
  const ratios: number[] = [];
  let referenceMs = 0;
  return {
    operation,
    isAsync: true,
    async prepare() {
      const start = performance.now();
      await reference();
      referenceMs = performance.now() - start;
    },
    async window() {
      const start = performance.now();
      const count = await work();
      ratios.push((performance.now() - start) / referenceMs);
      return count;
    },
    figures: () => ({ [figure]: ratios.toSorted((a, b) => a - b)[ratios.length >> 1] }),
    close: async () => void (await Promise.all(clusters.map((cluster) => cluster.close()))),
  };
}

async function idleWatches(settings: Settings): Promise<Subject> {
  const clusters = [await open(settings), await open(settings)];
  const [alone, watched] = clusters.map((cluster) => kv(cluster));
  // The watched keys lie between the written ones, so that the shards cannot filter the writes out.
  for (let index = 0; index < WATCHERS; index++)
    watched
      .watch({ key: keyOf(2 * index) })
      [Symbol.asyncIterator]()
      .next()
      .catch(() => {});
  const putAll = async (store: Store): Promise<number> => {
    for (let index = 0; index < SEQUENTIAL_PUTS; index++) await store.put(keyOf(2 * index + 1), 'x');
    return SEQUENTIAL_PUTS;
  };
  return comparison(
    { operation: 'calls', figure: 'timesAlone', clusters },
    () => putAll(alone),
    () => putAll(watched),
  );
}

async function watchStarts(settings: Settings): Promise<Subject> {
  const cluster = await open(settings);
  const store = kv(cluster);
  const caller = async (_: unknown, index: number): Promise<void> => {
    await using watch = store.watch({ key: keyOf(index) });
    const revision = await store.put(keyOf(index), 'x');
    const { value } = await watch[Symbol.asyncIterator]().next();
    assert(value.revision === revision, 'a watch must deliver the write that follows its start');
  };
  const callers = async (length: number): Promise<number> => (await Promise.all(Array.from({ length }, caller))).length;
  return comparison(
    { operation: 'calls', figure: 'timesOfThousand', clusters: [cluster] },
    () => callers(1000),
    () => callers(3000),
  );
}

async function listShards(settings: Settings): Promise<Subject> {
  const clusters = [await open({ ...settings, shards: 4 }), await open({ ...settings, shards: 64 })];
  const entries = Array.from({ length: 2 * settings.keys }, (_, index) => [keyOf(index), 'value'] as const);
  for (const cluster of clusters) await kv(cluster).putMany(entries);
  const list = async (cluster: Cluster): Promise<number> => {
    const { length } = await kv(cluster).list('').toArray();
    assert(length === entries.length, 'the listing must return every key');
    return length;
  };
  return comparison(
    { operation: 'keys', figure: 'timesFourShards', clusters },
    () => list(clusters[0]),
    () => list(clusters[1]),
  );
}

/**
 * Measures the memory per key of a kv state machine, including its change history. The command and reply buffers are
 * allocated beforehand and reused, so they are not counted.
 */
function memoryPerKey(settings: Settings): Figures {
  const keys = MEMORY_KEYS * settings.keys;
  const value = new Uint8Array(VALUE_BYTES);
  const [command, answer] = [new Uint8Array(COMMAND_BYTES_MAX), new Uint8Array(REPLY_BYTES_MAX)];
  const words = new Int32Array(command.buffer);
  const reply = { bytes: answer, words: new Int32Array(answer.buffer), offset: 0, capacity: answer.length, length: 0 };
  const put = kv.put(keyOf(0), value);
  const keyBytes = keyOf(0).length;
  const place = command.subarray(put.length - VALUE_BYTES - keyBytes);
  const before = process.memoryUsage().arrayBuffers;
  const machine = new KvMachine();
  const apply = (number: number, length: number): void =>
    machine.apply(
      { bytes: command, words, offset: 0, length, session: 1, number, logTimeMs: 0, slot: number, rules: LATEST_LEVEL },
      reply,
    );
  machine.useLatestStore(0, 0);
  command.set(put);
  for (let index = 0; index < keys; index++) {
    encoder.encodeInto(keyOf(index), place);
    apply(index + 1, put.length);
  }
  const bytesPerKey = (process.memoryUsage().arrayBuffers - before) / keys;
  return { keys, keyBytes, valueBytes: VALUE_BYTES, bytesPerKey, bytesAllowed: 1.5 * keyBytes + VALUE_BYTES + 64 };
}
