/** Starts the servers of a peer that keeps three copies. Each listens on the loopback address only. */
import { type SpawnOptions, spawn, spawnSync } from 'node:child_process';
import { setTimeout as pause } from 'node:timers/promises';
import { killSignals } from '../harness/interrupt.ts';

export const HOST = '127.0.0.1';
export const COPIES = 3;
const [START_MS_MAX, LOOK_MS] = [60_000, 50];
/** This much of the end of a server's output is kept, to explain a failed start. */
const OUTPUT_LENGTH = 2000;

export interface Servers {
  /** The port of the primary or leader. */
  port: number;
  /** The processes that write the two other copies. */
  otherPids: number[];
}

export interface Server {
  pid: number;
  /** Repeats `attempt` until it resolves. Rejects if the server ends first, or takes too long. */
  retry<T>(attempt: () => Promise<T>): Promise<T>;
}

/** Returns the version of a program, or undefined if it is not on the PATH. */
export function versionOf(program: string): string | undefined {
  return /\d+(?:\.\d+)+/.exec(spawnSync(program, ['--version'], { encoding: 'utf8' }).stdout ?? '')?.[0];
}

/** `stack` receives the function that ends the server with `killSignal`. */
export function startServer(
  program: string,
  args: readonly string[],
  stack: (() => unknown)[],
  { killSignal = 'SIGKILL', ...options }: SpawnOptions & { killSignal?: NodeJS.Signals } = {},
): Server {
  const child = spawn(program, args, { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
  killSignals.set(child, killSignal);
  let output = '';
  let hasEnded = false;
  const keep = (text: unknown): void => {
    output = `${output}${text}`.slice(-OUTPUT_LENGTH);
  };
  for (const stream of [child.stdout, child.stderr]) stream.on('data', keep);
  child.on('error', keep);
  const closed = new Promise((resolve) => child.once('close', resolve)).then(() => {
    hasEnded = true;
  });
  stack.push(() => {
    child.kill(killSignal);
    return closed;
  });
  return {
    pid: Number(child.pid),
    async retry(attempt) {
      for (const end = performance.now() + START_MS_MAX; ; await pause(LOOK_MS)) {
        try {
          return await attempt();
        } catch (error) {
          if (hasEnded) throw new Error(`${program} ended: ${output.trim().split('\n').slice(-3).join(' ')}`);
          if (performance.now() > end) throw error;
        }
      }
    },
  };
}
