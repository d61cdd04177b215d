/**
 * Finds the transports of pino that a machine has started. They write from threads of their own, so this thread's file
 * requests do not include their writes. Each is reached through an undocumented member of its thread; without that
 * member, the worker does not wait for it.
 */
import type { Worker } from 'node:worker_threads';

interface LoggerStream {
  readonly writable?: boolean;
  readonly writableNeedDrain?: boolean;
  flush?(done: () => void): void;
}

type LoggerThread = Worker & { stream?: { deref?(): LoggerStream | undefined } };

const threads = new Set<LoggerThread>();
const flushing = new WeakSet<LoggerStream>();

function onThread(thread: Worker): void {
  threads.add(thread);
  thread.once('exit', () => threads.delete(thread));
}

function streamOf(thread: LoggerThread): LoggerStream | undefined {
  const stream = thread.stream?.deref?.();
  return stream?.writable === true ? stream : undefined;
}

/** Call it before the machine's module is loaded. */
export function watchLoggerThreads(): void {
  process.off('worker', onThread).on('worker', onThread);
}

/** True if a transport's buffer is full, or its flush has not ended. */
export function isLoggerBehind(): boolean {
  for (const thread of threads) {
    const stream = streamOf(thread);
    if (stream !== undefined && (stream.writableNeedDrain === true || flushing.has(stream))) return true;
  }
  return false;
}

/** Asks each transport to write all its lines. */
export function flushLoggers(): void {
  for (const thread of threads) {
    const stream = streamOf(thread);
    if (stream?.flush === undefined) continue;
    flushing.add(stream);
    stream.flush(() => flushing.delete(stream));
  }
}
