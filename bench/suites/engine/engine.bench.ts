/**
 * Benchmarks the whole engine in one process, with the `kv` machine and a mix of puts, compare-and-swaps and
 * increments. A command is timed from the call to its reply, which comes after it is durable on a majority and applied.
 *
 *   lane-*      saturates one lane (a ring buffer for submitting commands) per shard; compared with the baselines
 *               raw-ring and raw-log. lane-counter runs in memory, with a state machine that only counts.
 *   promise-*   one promise per command, 10,000 in flight. promise-traced adds a tracing subscriber, and
 *               promise-two-threads makes the calls from two application threads.
 *   lone-*      one command at a time, compared with the baseline raw-quorum-append
 *   read-*      one promise per read, for each consistency level; read-durable is linearizable
 */
import { tracingChannel } from 'node:diagnostics_channel';
import { Histogram } from '../../../src/base/histogram.ts';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import type { Cluster, Consistency } from '../../../src/index.ts';
import { majority } from '../../../src/paxos/quorum.ts';
import { RawDisk } from '../../floors/raw-medium.ts';
import { DEFAULTS, type Settings } from '../../harness/flags.ts';
import { type BenchCase, type Context, type Subject, windowed } from '../../harness/harness.ts';
import type { Figures } from '../../harness/row.ts';
import { warmUp } from '../../harness/thread-time.ts';
import { countingMachine } from '../../loads/counting-mix.ts';
import { EngineCluster } from '../../loads/engine-cluster.ts';
import { type Call, PromiseLoad } from '../../loads/promise-load.ts';
import { writeKeys } from '../../loads/query-mix.ts';
import { EngineFigures } from './engine-figures.ts';
import { ThreadLoad } from './thread-load.ts';

const WINDOW_MS = 50;
const SINGLE_PER_WINDOW = 16;
/**
 * The number of initial commands whose median latency is reported separately, because they run before V8 has optimized
 * the engine's code.
 */
const SINGLE_FIRST = 1000;
/** The longest time to wait for V8 to compile the engine's code. */
const SINGLE_WARM_MS_MAX = 10_000;
const READS_IN_FLIGHT = 1000;
const PROMISES_IN_FLIGHT = 10_000;
const CALLING_THREADS = 2;

export function engineCases({ durability }: Settings): BenchCase[] {
  const durable = durability === 'memory' ? 'auto' : durability;
  return [
    windowed('engine', 'lane-durable', (context) => laneSubject(context, durable, context.settings.shards)),
    windowed('engine', 'lane-memory', (context) => laneSubject(context, 'memory', context.settings.shards)),
    windowed('engine', 'lane-counter', (context) => countingSubject(context)),
    windowed('engine', 'promise-durable', (context) => promiseSubject(context, durable)),
    windowed('engine', 'promise-memory', (context) => promiseSubject(context, 'memory')),
    windowed('engine', 'promise-traced', tracedSubject),
    windowed('engine', 'promise-two-threads', (context) => threadSubject(context, 'memory')),
    windowed('engine', 'lone-durable', (context) => singleCommandSubject(context, durable)),
    windowed('engine', 'lone-memory', (context) => singleCommandSubject(context, 'memory')),
    windowed('engine', 'read-durable', (context) => readSubject(context, durable, 'linearizable')),
    windowed('engine', 'read-lease', (context) => readSubject(context, durable, 'lease')),
    windowed('engine', 'read-session', (context) => readSubject(context, durable, 'session')),
    windowed('engine', 'read-stale', (context) => readSubject(context, durable, 'stale')),
  ];
}

/**
 * Creates a workload that submits commands as fast as possible through one lane (a shared-memory ring buffer) per
 * shard.
 */
export async function laneSubject(
  { settings, scratch }: Context,
  durability: string,
  shards: number,
  machine?: string,
): Promise<Subject> {
  const latency = new Histogram();
  const engine = new EngineCluster(
    { settings, directory: scratch(), durability, shards, ...(machine && { machine }) },
    latency,
  );
  const measured = new EngineFigures(engine, scratch());
  await engine.open();
  await engine.openLanes();
  measured.begin();
  return {
    operation: 'commands',
    isAsync: true,
    latency,
    window: () => engine.drive(WINDOW_MS),
    async figures(operations, seconds) {
      const figures = { ...measured.figures(operations, seconds), ...measured.amplification() };
      const ring = await measured.ratioToRing(operations / seconds);
      return { ...figures, ...ring, ...(await measured.ratioToLog(figures)), refused: engine.refused };
    },
    beginAllocation: () => measured.beginAllocation(),
    endAllocation: () => measured.endAllocation(),
    close: () => engine.close(),
  };
}

/**
 * Creates a maximum-throughput workload with an in-memory log and a state machine that only counts, so that only the
 * engine's own cost is measured.
 */
function countingSubject(context: Context): Promise<Subject> {
  return laneSubject(context, 'memory', context.settings.shards, countingMachine(context.scratch()));
}

async function promiseSubject(context: Context, durability: string): Promise<Subject> {
  const { settings } = context;
  const inFlight = settings.inFlight === DEFAULTS.inFlight ? PROMISES_IN_FLIGHT : settings.inFlight;
  return slotSubject(context, durability, inFlight, 'commands', (engine) => engine.proposals());
}

/**
 * Creates the `promise-memory` workload with a subscriber on the `synod:propose` tracing channel, to measure the cost
 * of tracing.
 */
async function tracedSubject(context: Context): Promise<Subject> {
  const subject = await promiseSubject(context, 'memory');
  const traces = tracingChannel('synod:propose');
  let events = 0;
  const count = (): void => {
    events += 1;
  };
  const subscribers = { start: count, end: count, asyncStart: count, asyncEnd: count, error: count };
  traces.subscribe(subscribers);
  return {
    ...subject,
    figures: async (operations, seconds) => ({
      ...(await subject.figures?.(operations, seconds)),
      traceEvents: events,
    }),
    async close() {
      traces.unsubscribe(subscribers);
      await subject.close?.();
    },
  };
}

async function readSubject(context: Context, durability: string, consistency: Consistency): Promise<Subject> {
  return slotSubject(context, durability, READS_IN_FLIGHT, 'reads', (engine, cluster) => {
    const { keys, queries } = engine.promiseCommands();
    let next = 0;
    return () => {
      next = next + 1 === keys.length ? 0 : next + 1;
      return cluster.read(keys[next], queries[next], { consistency });
    };
  });
}

type MakeCall = (engine: EngineCluster, cluster: Cluster) => Call;

/** Creates a workload that keeps a fixed number of calls in flight, starting a new one whenever one settles. */
async function slotSubject(
  { settings, scratch }: Context,
  durability: string,
  inFlight: number,
  operation: string,
  makeCall: MakeCall,
): Promise<Subject> {
  const latency = new Histogram();
  const engine = new EngineCluster({ settings, directory: scratch(), durability, shards: settings.shards }, latency);
  const measured = new EngineFigures(engine, scratch());
  const cluster = await engine.open();
  await engine.awaitLeaders();
  if (operation === 'reads') await writeKeys(cluster, engine.promiseCommands());
  const load = new PromiseLoad(makeCall(engine, cluster), inFlight, latency);
  load.start();
  await warmUp((ms) => load.window(ms), settings.seconds);
  measured.begin();
  return {
    operation,
    isAsync: true,
    latency,
    window: () => load.window(WINDOW_MS),
    figures: (operations, seconds) => ({ ...measured.figures(operations, seconds), inFlight }),
    beginAllocation: () => measured.beginAllocation(),
    endAllocation: () => measured.endAllocation(),
    async close() {
      await load.stop();
      await engine.close();
    },
  };
}

/** Creates a workload like the `promise-memory` case, except that separate application threads make the calls. */
async function threadSubject({ settings, scratch }: Context, durability: string): Promise<Subject> {
  const { shards, payload } = settings;
  const engine = new EngineCluster({ settings, directory: scratch(), durability, shards }, new Histogram());
  const measured = new EngineFigures(engine, scratch());
  const load = new ThreadLoad(await engine.open(), CALLING_THREADS, PROMISES_IN_FLIGHT, payload);
  await warmUp((ms) => load.window(ms), settings.seconds);
  measured.begin();
  return {
    operation: 'commands',
    isAsync: true,
    window: () => load.window(WINDOW_MS),
    figures: (operations, seconds) => ({ ...measured.figures(operations, seconds), inFlight: PROMISES_IN_FLIGHT }),
    async close() {
      await load.stop();
      await engine.close();
    },
  };
}

/**
 * Creates a workload that sends one command at a time. As a baseline, it also times plain durable writes to a majority
 * of the replicas' files between the timed runs.
 */
async function singleCommandSubject({ settings, scratch }: Context, durability: string): Promise<Subject> {
  const latency = new Histogram();
  const raw = new Histogram();
  const engine = new EngineCluster({ settings, directory: scratch(), durability, shards: settings.shards }, latency);
  const measured = new EngineFigures(engine, scratch());
  const { replicas } = settings;
  const isVolatile = durability === 'memory';
  const disk = isVolatile
    ? undefined
    : await RawDisk.open({ directory: scratch(), files: replicas, threadsPerFile: 1, writeBytes: LOG_BLOCK_BYTES });
  await engine.open();
  await engine.awaitLeaders();
  const propose = engine.proposals();
  const send = async (into: Histogram): Promise<void> => {
    const start = performance.now();
    await propose();
    into.record((performance.now() - start) * 1e3);
  };
  const first = new Histogram();
  const warmEnd = performance.now() + Math.min(SINGLE_WARM_MS_MAX, settings.seconds * 1e3);
  while (first.count < SINGLE_FIRST && performance.now() < warmEnd) await send(first);
  while (performance.now() < warmEnd) await send(latency);
  measured.begin();
  return {
    operation: 'commands',
    isAsync: true,
    latency,
    prepare() {
      if (disk === undefined) return;
      for (let round = 0; round < SINGLE_PER_WINDOW; round++) raw.record(disk.append(majority(replicas)));
    },
    async window() {
      for (let count = 0; count < SINGLE_PER_WINDOW; count++) await send(latency);
      return SINGLE_PER_WINDOW;
    },
    figures: (operations, seconds) => ({
      ...measured.figures(operations, seconds),
      inFlight: 1,
      firstThousandUs: first.quantile(0.5),
      ...singleCommandFigures(latency.quantile(0.5), isVolatile ? undefined : raw.quantile(0.5)),
    }),
    async close() {
      await disk?.close();
      await engine.close();
    },
  };
}

function singleCommandFigures(medianUs: number, rawUs: number | undefined): Figures {
  if (rawUs === undefined) return { medianUs };
  return { medianUs, rawQuorumAppendUs: rawUs, ratioToRawQuorumAppend: medianUs / rawUs };
}
