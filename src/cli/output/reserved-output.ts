/**
 * Keeps a machine's log lines out of a command's result. A logger may write straight to file descriptor 1, which Node.js
 * cannot redirect, so the command runs again in a child process:
 *
 *   child: stdout, stderr ─▶ stderr          a further pipe ─▶ stdout
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createWriteStream } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { finished, pipeline } from 'node:stream/promises';
import { fileURLToPath } from 'node:url';
import { SynodError } from '../../base/errors.ts';
import { moduleUrl } from '../../platform/module-url.ts';
import { EXIT_FAILED, EXIT_OK } from '../args/exit-codes.ts';

/** Tells the child the descriptor of its pipe. */
const CHILD_VARIABLE = 'SYNOD_RESERVED_OUTPUT';
const STDERR = 2;
/** The path that a shell gives for `<(command)`. The child needs the same descriptor. */
const DESCRIPTOR = /(?:^|=)\/(?:dev|proc\/self)\/fd\/(\d{1,3})$/;
const FORWARDED: readonly NodeJS.Signals[] = ['SIGTERM', 'SIGINT', 'SIGHUP'];

/**
 * Calls `run` with a stream to standard output, and resolves with its exit code. If `isReserved` is true, nothing else
 * reaches standard output. `args` is the command line that leads to this call.
 */
export async function withOutput(
  isReserved: boolean,
  args: readonly string[],
  run: (output: Writable) => Promise<number>,
): Promise<number> {
  if (!isReserved) return await run(process.stdout);
  const descriptor = process.env[CHILD_VARIABLE];
  if (descriptor === undefined) return await runChild(args);
  delete process.env[CHILD_VARIABLE];
  const output = createWriteStream('', { fd: Number(descriptor) });
  const code = await run(output);
  await finished(output.end());
  return code;
}

async function runChild(args: readonly string[]): Promise<number> {
  const named = args.flatMap((arg) => DESCRIPTOR.exec(arg)?.[1] ?? []).map(Number);
  const pipe = Math.max(STDERR, ...named) + 1;
  const others = Array.from({ length: pipe }, (_, fd) => (named.includes(fd) ? fd : 'ignore')).slice(STDERR + 1);
  const child = spawn(process.execPath, [...process.execArgv, fileURLToPath(moduleUrl('src/cli/main')), ...args], {
    env: { ...process.env, [CHILD_VARIABLE]: String(pipe) },
    stdio: ['inherit', STDERR, STDERR, ...others, 'pipe'],
  });
  const forward = (signal: NodeJS.Signals): void => void child.kill(signal);
  for (const signal of FORWARDED) process.on(signal, forward);
  const result = child.stdio[pipe] as Readable;
  let isCopied = true;
  const copying = pipeline(result, process.stdout, { end: false }).catch(() => {
    isCopied = false;
    result.destroy();
  });
  const [code, signal] = (await once(child, 'close')) as [number | null, NodeJS.Signals | null];
  for (const one of FORWARDED) process.off(one, forward);
  if (signal !== null) process.kill(process.pid, signal);
  await copying;
  if (isCopied || code !== EXIT_OK) return code ?? EXIT_FAILED;
  throw new SynodError('ERR_SYNOD_ABORTED', 'The output is incomplete, because its destination was closed.');
}
