/** Runs the `synod` command asynchronously. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { fileURLToPath } from 'node:url';
import { Worker } from 'node:worker_threads';
import type { CliCall } from './cli-thread.ts';
import { effort } from './effort.ts';

const MAIN = new URL('../../src/cli/main.js', import.meta.url);

export interface CliResult {
  code: number | null;
  stdout: string;
  stderr: string;
}

export interface CliOptions {
  environment?: Record<string, string>;
  /** The text to send to stdin. */
  input?: string;
  directory?: string;
}

/** Starts the command as a process. It inherits no Synod variables except those given. */
export function startCli(args: readonly string[], options: CliOptions = {}): ChildProcess {
  const program = [fileURLToPath(MAIN), ...args];
  const child = spawn(process.execPath, program, {
    env: environmentOf(options),
    cwd: options.directory,
    stdio: 'pipe',
  });
  child.stdin?.end(options.input ?? '');
  return child;
}

function environmentOf({ environment }: CliOptions): Record<string, string> {
  const { PATH = '', NODE_OPTIONS } = process.env;
  return { PATH, ...(NODE_OPTIONS !== undefined && { NODE_OPTIONS }), ...environment };
}

/** These commands handle signals or change process-wide settings. */
const NEED_PROCESS = ['node', 'tune', 'top'];

/**
 * Runs the command on a thread, which starts twice as fast, unless the command or its working directory needs a
 * process. With short effort, commands share threads. Only the long run then shows that each lets its thread exit.
 */
export async function runCli(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  const isProcess = options.directory !== undefined || NEED_PROCESS.includes(args[0] as string);
  if (!isProcess && effort(true, false)) return runOnSharedThread(args, options);
  const run = isProcess ? startCli(args, options) : startThread(args, options);
  const output = [collect(run.stdout as Readable), collect(run.stderr as Readable)];
  const code = await new Promise<number | null>((resolve) => run.once('exit', resolve));
  const [stdout, stderr] = (await Promise.all(output)) as [string, string];
  return { code, stdout, stderr };
}

const idleThreads: Worker[] = [];

async function runOnSharedThread(args: readonly string[], options: CliOptions): Promise<CliResult> {
  const thread =
    idleThreads.pop() ??
    new Worker(new URL('./cli-thread.js', import.meta.url), { env: environmentOf({}), workerData: MAIN.href });
  thread.ref();
  thread.postMessage({ args, environment: environmentOf(options), input: options.input ?? '' } satisfies CliCall);
  const [result] = await once(thread, 'message');
  thread.unref();
  idleThreads.push(thread);
  return result;
}

function startThread(args: readonly string[], options: CliOptions): Worker {
  const streams = { stdin: true, stdout: true, stderr: true };
  const thread = new Worker(MAIN, { argv: [...args], env: environmentOf(options), ...streams });
  if (options.input) thread.stdin?.write(options.input);
  thread.stdin?.end();
  return thread;
}

async function collect(stream: Readable): Promise<string> {
  const chunks: Buffer[] = [];
  for await (const chunk of stream) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}
