/**
 * Runs Redis for comparison with Synod: one server without replicas that fsyncs before it answers, measured with
 * `redis-benchmark`.
 */
import { execFile, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { promisify } from 'node:util';
import { freePorts } from '../../test/support/node-process.ts';
import type { PeerLoad, PeerRun } from './c-raft.ts';

const SERVER = 'redis-server';
const CLIENT = 'redis-benchmark';
const CONNECTIONS = 50;
const KEYS = 100_000;
/**
 * The number of commands in a trial run. `redis-benchmark` takes a command count, so the trial's rate is used to
 * convert the requested duration into a count.
 */
const TRIAL = 20_000;
const START_MS_MAX = 5000;
const MS_PER_US = 1e-3;

/** Returns why Redis cannot run on this host, or undefined if it can. */
export function missingRedis(): string | undefined {
  const isThere = [SERVER, CLIENT].every((name) => spawnSync(name, ['--version']).error === undefined);
  return isThere ? undefined : 'it is not installed: apt install redis-server';
}

/** Starts a new Redis server with its data in `directory`, and measures SET commands against it once. */
export function runRedis(directory: string, load: PeerLoad): Promise<PeerRun> {
  return withRedis(directory, (port) => runBenchmark(port, 'set', load));
}

/** Starts a Redis server that fsyncs every write, calls `use` with its port, and stops the server afterwards. */
export async function withRedis<T>(directory: string, use: (port: string) => Promise<T>): Promise<T> {
  const { port, stop } = await startRedis(directory);
  return use(port).finally(stop);
}

/** Starts a Redis server that fsyncs every write. */
export async function startRedis(directory: string): Promise<{ port: string; pid: number; stop(): Promise<unknown> }> {
  mkdirSync(directory, { recursive: true });
  const [port] = (await freePorts(1)).map(String) as [string];
  const durable = ['--appendonly', 'yes', '--appendfsync', 'always', '--save', ''];
  const place = ['--bind', '127.0.0.1', '--port', port, '--dir', directory];
  const server = spawn(SERVER, [...place, ...durable], { stdio: ['ignore', 'pipe', 'inherit'] });
  const ended = once(server, 'exit');
  const stop = (): Promise<unknown> => {
    server.kill();
    return ended;
  };
  try {
    await ready(server.stdout);
  } catch (error) {
    await stop();
    throw error;
  }
  return { port, pid: Number(server.pid), stop };
}

/** Runs `redis-benchmark` for about `seconds`, after a trial that also warms the server up. */
export async function runBenchmark(
  port: string,
  test: 'set' | 'get',
  { payloadBytes, inFlight, seconds }: PeerLoad,
): Promise<PeerRun> {
  const connections = Math.min(CONNECTIONS, inFlight);
  const pipeline = Math.ceil(inFlight / connections);
  const load = ['-p', port, '-t', test, '-d', payloadBytes, '-c', connections, '-P', pipeline, '-r', KEYS, '--csv'];
  const run = async (count: number): Promise<PeerRun> => {
    const args = [...load, '-n', Math.max(inFlight, Math.round(count))].map(String);
    return parse((await promisify(execFile)(CLIENT, args)).stdout);
  };
  return await run((await run(inFlight === 1 ? TRIAL / 20 : TRIAL)).opsPerSecond * seconds);
}

async function ready(output: NodeJS.ReadableStream): Promise<void> {
  const signal = AbortSignal.timeout(START_MS_MAX);
  for (let text = ''; !text.includes('Ready to accept connections');)
    text += String((await once(output, 'data', { signal }))[0]);
  output.resume();
}

/**
 * Parses the CSV output of `redis-benchmark`. Its columns are the test name, requests per second, and the latencies in
 * milliseconds: average, minimum, p50, p95, p99 and maximum.
 */
function parse(csv: string): PeerRun {
  const row = csv.split('\n').find((line) => /^"[SG]ET"/.test(line)) ?? '';
  const [rate = Number.NaN, , , p50 = Number.NaN, , p99 = Number.NaN] = [...row.matchAll(/"([\d.]+)"/g)].map(
    ([, value]) => Number(value),
  );
  return { opsPerSecond: rate, p50: p50 / MS_PER_US, p99: p99 / MS_PER_US };
}
