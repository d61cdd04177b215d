/**
 * Measures sending a snapshot that does not fit in memory to a replica that has lost its state. The first transfer
 * measures memory use. It runs without commands, whose log buffers would distort the result. The second transfer
 * measures the latency of concurrent commands.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { Histogram } from '../../../src/base/histogram.ts';
import { LOG_SEGMENT_BYTES } from '../../../src/base/limits.ts';
import { type Cluster, openCluster } from '../../../src/index.ts';
import { collectGarbage } from '../../../src/platform/memory/gc-pressure.ts';
import type { Figures } from '../../harness/row.ts';
import { PromiseLoad } from '../../loads/promise-load.ts';
import { nap } from './state-cluster.ts';
import { LOST, STREAM_BYTES_VARIABLE } from './stream-machine.ts';

const KEY = 'stream';
const COMMAND = new Uint8Array(8);
const FILLER = new Uint8Array(1 << 15);
const FILL_AT_ONCE = 32;
const FILL_BYTES = 3 * LOG_SEGMENT_BYTES;
const IN_FLIGHT = 4;
const WAIT_MS_MAX = 600_000;
const MS_PER_S = 1000;

const moduleUrl = new URL(`./stream-machine${import.meta.url.endsWith('.ts') ? '.ts' : '.js'}`, import.meta.url);

export async function streamFigures(directory: string, bytes: number): Promise<Figures> {
  process.env[STREAM_BYTES_VARIABLE] = String(bytes);
  const dataDir = join(directory, 'cluster');
  const options = {
    directory: dataDir,
    shards: 1,
    machine: moduleUrl,
    snapshotLogBytes: 0,
    snapshotIntervalMs: 0,
    snapshotsKept: 2,
    snapshotSendBytesPerSecond: 0,
    timeoutMs: 0,
  };
  let cluster = await openCluster(options);
  try {
    await until(() => (cluster.status().shards[0]?.leader ?? -1) >= 0, 'a leader to be elected');
    await fill(cluster);
    const written = await writeFigures(cluster, 1);
    await fill(cluster);
    await writeFigures(cluster, 2);
    const lose = async (): Promise<number> => {
      await cluster.close();
      rmSync(join(dataDir, `replica-${LOST}`), { recursive: true });
      const start = performance.now();
      cluster = await openCluster({ ...options, lostReplicas: 'rejoin' });
      await cluster.propose(KEY, COMMAND);
      return start;
    };
    const first = await lose();
    const alone = await transferAlone(cluster, bytes, first);
    const second = await lose();
    return { ...written, ...alone, ...(await transferBesideLoad(cluster, bytes, second)) };
  } finally {
    await cluster.close();
  }
}

async function until(isTrue: () => boolean, what: string, meanwhile: () => void = () => {}): Promise<void> {
  const end = performance.now() + WAIT_MS_MAX;
  while (!isTrue()) {
    if (performance.now() > end) throw new Error(`Timed out after ${WAIT_MS_MAX} ms waiting for ${what}.`);
    meanwhile();
    await nap();
  }
}

/**
 * Proposes enough data to fill several log segments. After a snapshot, the log is then truncated, so a replica that
 * loses its state can catch up only from a snapshot.
 */
async function fill(cluster: Cluster): Promise<void> {
  for (let done = 0; done < FILL_BYTES; done += FILL_AT_ONCE * FILLER.length)
    await Promise.all(Array.from({ length: FILL_AT_ONCE }, () => cluster.propose(KEY, FILLER)));
}

/**
 * Requests a snapshot and waits until every replica has taken `count` in total. Returns the size and duration of
 * replica 0's snapshot, and the process's extra memory use meanwhile.
 */
async function writeFigures(cluster: Cluster, count: number): Promise<Figures> {
  const meter = new MemoryMeter();
  const figure = () => cluster.status().shards[0]?.replicas[0]?.snapshot;
  cluster.snapshot(0);
  await until(
    () => cluster.status().shards[0]?.replicas.every(({ snapshot }) => snapshot.taken >= count) === true,
    'a snapshot to be written',
    () => meter.sample(),
  );
  return { snapshotBytes: figure()?.bytes, writtenMs: figure()?.durationMs, writtenExtraBytes: meter.extra };
}

const lostFigure = (cluster: Cluster) => cluster.status().shards[0]?.replicas[LOST]?.snapshot;

/**
 * Waits until the replica whose data was deleted has installed a snapshot from another replica, and returns the seconds
 * since `start`.
 */
async function untilInstalled(cluster: Cluster, bytes: number, start: number, meanwhile?: () => void): Promise<number> {
  await until(() => (lostFigure(cluster)?.installed ?? 0) > 0, 'the snapshot to be installed', meanwhile);
  const got = lostFigure(cluster)?.bytes ?? 0;
  if (got < bytes)
    throw new Error(`The replica received a snapshot of ${got} bytes, but at least ${bytes} were expected.`);
  return (performance.now() - start) / MS_PER_S;
}

async function transferAlone(cluster: Cluster, bytes: number, start: number): Promise<Figures> {
  const meter = new MemoryMeter();
  const aloneSeconds = await untilInstalled(cluster, bytes, start, () => meter.sample());
  return { aloneSeconds, aloneBytesPerSecond: bytes / aloneSeconds, extraBytes: meter.extra };
}

async function transferBesideLoad(cluster: Cluster, bytes: number, start: number): Promise<Figures> {
  const histogram = new Histogram();
  const load = new PromiseLoad(() => cluster.propose(KEY, COMMAND), IN_FLIGHT, histogram);
  load.start();
  const seconds = await untilInstalled(cluster, bytes, start);
  await load.stop();
  if (load.error !== undefined) throw load.error;
  return {
    seconds,
    bytesPerSecond: bytes / seconds,
    commands: load.completed,
    p99Us: histogram.quantile(0.99),
    maxUs: histogram.max,
  };
}

/**
 * Measures the difference between the highest and lowest sampled resident memory. It runs the garbage collector first,
 * so that garbage from an earlier cluster does not count.
 */
class MemoryMeter {
  #least = Number.POSITIVE_INFINITY;
  #most = 0;

  constructor() {
    collectGarbage();
    this.sample();
  }

  sample(): void {
    const resident = process.memoryUsage.rss();
    this.#least = Math.min(this.#least, resident);
    this.#most = Math.max(this.#most, resident);
  }

  get extra(): number {
    return this.#most - this.#least;
  }
}
