/** Shields a command of the CLI from the machine that it replays, as a worker's thread shields a node. */
import { Writable } from 'node:stream';
import { guardThread } from '../../replica/worker/machine-thread.ts';

/** Turns the errors of the machine's deferred callbacks into warnings, for the rest of the process. */
export function tolerateCallbacks(): void {
  guardThread((text) => void process.stderr.write(`warning: ${text}\n`));
}

/**
 * Returns a stream to standard output, and sends all other output to standard error for the rest of the process. A line
 * that the machine logs would otherwise corrupt a backup or a JSON result.
 */
export function reserveOutput(): Writable {
  const { stdout, stderr } = process;
  const write = stdout.write.bind(stdout);
  stdout.write = stderr.write.bind(stderr);
  return new Writable({ write: (chunk, _encoding, done) => void write(chunk, done) });
}
