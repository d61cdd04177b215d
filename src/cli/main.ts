#!/usr/bin/env node
/** The entry point of the `synod` command. Each subcommand is loaded on demand. */
import { createRequire } from 'node:module';
import { collectGarbage } from '../platform/memory/gc-pressure.ts';
import { dispatch } from './args/dispatch.ts';
import { describeError, exitCodeOf } from './args/exit-codes.ts';
import { COMMANDS } from './command-list.ts';
import { requireWholeWrites } from './output/whole-writes.ts';

const args = process.argv.slice(2);
if (args[0] !== 'node') requireWholeWrites(process.stdout);

// Ignore errors from a closed pipe or terminal, so that commands still clean up. A node's output is only its log, so
// it keeps running after any error, such as a full disk.
const CLOSED_OUTPUT_CODES = ['EPIPE', 'EIO'];
for (const stream of [process.stdout, process.stderr]) {
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (args[0] === 'node' || CLOSED_OUTPUT_CODES.includes(error.code ?? '')) return;
    if (stream === process.stdout) console.error(`synod: the output is incomplete: ${error.message}`);
    process.exit(1);
  });
}

try {
  if (args[0] === '--version' || args[0] === '-v') {
    const { version } = createRequire(import.meta.url)('synod/package.json') as { version: string };
    console.log(version);
  } else {
    process.exitCode = await dispatch(COMMANDS, args);
  }
} catch (error) {
  console.error(describeError(error, args.includes('--json')));
  process.exitCode = exitCodeOf(error);
}

// A supervisor such as pm2 listens on the IPC channel inside this process, which would keep it alive after the command.
process.channel?.unref();

// So would a timer or socket that the module of a machine holds. Its logger first gets some time to finish.
const LOADS_MACHINE = ['node', 'config', 'backup', 'recover', 'restore'];
const EXIT_DELAY_MS = 2000;
if (LOADS_MACHINE.includes(args[0]) && (await import('node:worker_threads')).isMainThread)
  setInterval(() => {
    // A slow reader must still get the end of the output, but a node does not wait for a stalled reader of its log.
    if (args[0] === 'node' || process.stdout.writableLength + process.stderr.writableLength === 0) process.exit();
  }, EXIT_DELAY_MS).unref();

// At exit, Node.js waits for V8's background compiler jobs, and deadlocks if one of them waits for a garbage collection
// (nodejs/node#54918). A collection now leaves them room to allocate.
collectGarbage();
