/**
 * Runs Debian's C raft library for comparison with Synod. The driver `libraft.c` is compiled on first use, and each
 * measurement starts a new process.
 */
import { execFile, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { freePorts } from '../../test/support/node-process.ts';

export interface PeerLoad {
  payloadBytes: number;
  inFlight: number;
  seconds: number;
}

export interface PeerRun {
  opsPerSecond: number;
  /** Both quantiles are in microseconds. */
  p50: number;
  p99: number;
}

const REPLICAS = 3;
/**
 * The most log entries passed in one `raft_apply` call. C raft is fastest at this batch size when thousands of entries
 * are in flight.
 */
const ENTRIES_PER_CALL_MAX = 256;
/**
 * The log entries in flight are spread over at least this many concurrent `raft_apply` calls, if there are enough
 * entries.
 */
const CALLS_MIN = 16;
const INSTALL = 'apt install libraft-dev libuv1-dev';

const SOURCE = [new URL('./libraft.c', import.meta.url), new URL('../../../bench/peers/libraft.c', import.meta.url)]
  .map((url) => fileURLToPath(url))
  .find((path) => existsSync(path));

/**
 * Compiles the C raft benchmark driver into `directory`. Returns the executable's path, or the reason why it cannot be
 * built.
 */
export function buildRaft(directory: string): { program: string } | { missing: string } {
  if (SOURCE === undefined) return { missing: 'libraft.c was not found' };
  const program = join(directory, 'libraft');
  const build = spawnSync('cc', ['-O2', '-pthread', SOURCE, '-o', program, '-lraft', '-luv'], { encoding: 'utf8' });
  if (build.error !== undefined) return { missing: 'there is no C compiler (cc)' };
  if (build.status === 0) return { program };
  const isAbsent = /raft\.h|raft\/uv\.h|uv\.h|-lraft|-luv/.test(build.stderr);
  return { missing: isAbsent ? `its headers are not installed: ${INSTALL}` : build.stderr.split('\n', 1).join('') };
}

/** Runs the compiled C raft benchmark once, with empty logs in `directory`, and returns its throughput and latency. */
export async function runRaft(program: string, directory: string, load: PeerLoad): Promise<PeerRun> {
  mkdirSync(directory, { recursive: true });
  const { payloadBytes, inFlight, seconds } = load;
  const perCall = Math.max(1, Math.min(ENTRIES_PER_CALL_MAX, Math.floor(inFlight / CALLS_MIN)));
  const ports = await freePorts(REPLICAS);
  const args = [directory, payloadBytes, inFlight, perCall, seconds, ...ports].map(String);
  const { stdout } = await promisify(execFile)(program, args);
  return JSON.parse(stdout) as PeerRun;
}
