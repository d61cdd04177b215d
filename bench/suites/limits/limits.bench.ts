/**
 * Measures hardware baselines: the best that this host can do with the engine's data but without the engine. The engine
 * benchmarks report their results as ratios to these.
 *
 *   raw-quorum-append   one thread and file per replica; all write at once, timed until a majority is durable
 *   raw-log             as many files and threads as the engine has, writing flush-sized blocks at full speed
 *   raw-ring            one thread passes each command through a ring buffer and a state machine per replica
 *   thread-wake         a futex round trip between two threads, the minimum cost of waking a sleeping thread
 */

import { Histogram } from '../../../src/base/histogram.ts';
import { LOG_BLOCK_BYTES } from '../../../src/base/limits.ts';
import { EncodedCommands } from '../../../src/cli/load/command-table.ts';
import { KvMachine } from '../../../src/machine/kv/machine.ts';
import { majority } from '../../../src/paxos/quorum.ts';
import { loadNative } from '../../../src/platform/addon/binding.ts';
import { RawDisk } from '../../floors/raw-medium.ts';
import { RawRing } from '../../floors/raw-ring.ts';
import type { Settings } from '../../harness/flags.ts';
import { type BenchCase, type Context, type Subject, windowed } from '../../harness/harness.ts';

/** The number of threads that write each write-ahead log to disk in the C++ addon. */
export const FLUSHERS_PER_LOG = 2;
const APPENDS_PER_WINDOW = 16;
const WAKES_PER_WINDOW = 256;
const WRITE_WINDOW_MS = 50;

export function limitsCases(): BenchCase[] {
  return [
    windowed('limits', 'thread-wake', threadWake),
    windowed('limits', 'raw-quorum-append', rawQuorumAppend),
    windowed('limits', 'raw-log', rawLog),
    windowed('limits', 'raw-ring', rawRing),
  ];
}

async function threadWake(): Promise<Subject> {
  const disk = await RawDisk.open({ directory: undefined, files: 1, threadsPerFile: 1, writeBytes: 0 });
  const latency = new Histogram();
  return {
    operation: 'round trips',
    latency,
    window() {
      for (let wake = 0; wake < WAKES_PER_WINDOW; wake++) latency.record(disk.append(1));
      return WAKES_PER_WINDOW;
    },
    figures: () => ({ threadWakeRoundTripUs: latency.quantile(0.5) }),
    close: () => disk.close(),
  };
}

async function rawQuorumAppend({ settings, scratch }: Context): Promise<Subject> {
  const { replicas } = settings;
  const disk = await RawDisk.open({
    directory: scratch(),
    files: replicas,
    threadsPerFile: 1,
    writeBytes: LOG_BLOCK_BYTES,
  });
  const latency = new Histogram();
  return {
    operation: 'appends',
    latency,
    window() {
      for (let round = 0; round < APPENDS_PER_WINDOW; round++) latency.record(disk.append(majority(replicas)));
      return APPENDS_PER_WINDOW;
    },
    figures: () => ({
      replicas,
      device: disk.isDirect ? 'direct' : 'dsync',
      rawQuorumAppendUs: latency.quantile(0.5),
    }),
    close: () => disk.close(),
  };
}

/** The number of commands per timed batch in the raw-ring baseline. */
const RING_COMMANDS = 50_000;

export function openRawRing({ replicas, keys, payload, seed }: Settings): RawRing {
  loadNative('auto');
  const machines = Array.from({ length: replicas }, () => new KvMachine());
  return new RawRing(machines, EncodedCommands.ofOneShard(keys, payload, seed));
}

function rawRing({ settings }: Context): Subject {
  const rings = openRawRing(settings);
  return {
    operation: 'commands',
    window: () => rings.run(RING_COMMANDS),
    hash: () => rings.hash,
    figures: (commands, seconds) => ({
      replicas: settings.replicas,
      payloadBytes: settings.payload,
      keys: settings.keys,
      machine: 'kv',
      rawRingOpsPerSecond: commands / seconds,
      nsPerCommand: (seconds * 1e9) / commands,
    }),
  };
}

/**
 * Returns the commands per second of the raw-ring baseline (ring buffers and state machines, without Paxos or a log).
 * It is measured for `ms` after an equally long warm-up.
 */
export function measureRawRing(settings: Settings, ms: number): number {
  const rings = openRawRing(settings);
  const run = (): number => {
    const start = performance.now();
    let commands = 0;
    while (performance.now() - start < ms) commands += rings.run(RING_COMMANDS);
    return (commands * 1e3) / (performance.now() - start);
  };
  run();
  return run();
}

function openRawLog(settings: Settings, writeBytes: number, directory: string): Promise<RawDisk> {
  const workers = settings.workers === 'auto' ? 1 : settings.workers;
  const files = settings.replicas * workers;
  return RawDisk.open({ directory, files, threadsPerFile: FLUSHERS_PER_LOG, writeBytes });
}

async function rawLog({ settings, scratch }: Context): Promise<Subject> {
  const writeBytes = settings.flushBytes;
  const disk = await openRawLog(settings, writeBytes, scratch());
  return {
    operation: 'writes',
    window: () => disk.write(WRITE_WINDOW_MS),
    figures: (writes, seconds) => ({
      replicas: settings.replicas,
      workers: settings.workers,
      device: disk.isDirect ? 'direct' : 'dsync',
      files: disk.files,
      flushBytes: writeBytes,
      rawLogBytesPerSecond: (writes * writeBytes) / seconds,
    }),
    close: () => disk.close(),
  };
}

/**
 * Returns the bytes per second of plain durable writes with as many files and threads as the engine's logs use,
 * measured for `ms`.
 */
export async function measureRawLog(
  settings: Settings,
  writeBytes: number,
  directory: string,
  ms: number,
): Promise<number> {
  const disk = await openRawLog(settings, writeBytes, directory);
  const start = performance.now();
  const writes = disk.write(ms);
  const seconds = (performance.now() - start) / 1e3;
  await disk.close();
  return (writes * writeBytes) / seconds;
}
