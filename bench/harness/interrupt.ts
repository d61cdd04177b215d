/** Ends a run on a signal without leaving child processes or logs behind. */
import type { ChildProcess } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { existsSync, renameSync, rmdirSync, rmSync } from 'node:fs';

export const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const;

/** The scratch directories of the case that is running. */
export const scratchInUse = new Set<string>();

/** The signals for servers that SIGKILL would keep from ending their own processes and freeing their shared memory. */
export const killSignals = new WeakMap<ChildProcess, NodeJS.Signals>();

/** On a signal, kills the processes that this one started, removes the logs, and then dies of the same signal. */
export function cleanUpOnSignal(directory: string): void {
  const children = new Set<ChildProcess>();
  subscribe('child_process', (message) => {
    const child = (message as { process: ChildProcess }).process;
    children.add(child);
    child.once('exit', () => children.delete(child));
  });
  const cleanUp = (): void => {
    for (const child of children) child.kill(killSignals.get(child) ?? 'SIGKILL');
    for (const path of scratchInUse) removeInUse(path);
    removeIfEmpty(directory);
  };
  // This covers an uncaught error, such as a closed pipe.
  process.once('exit', cleanUp);
  for (const signal of STOP_SIGNALS) {
    process.on(signal, () => {
      cleanUp();
      process.removeAllListeners(signal);
      process.kill(process.pid, signal);
    });
  }
}

/** Worker threads may still be writing. Renaming the directory first keeps them from creating more files in it. */
function removeInUse(path: string): void {
  const removed = `${path}.removed`;
  try {
    if (existsSync(path)) renameSync(path, removed);
    for (const one of [removed, path]) rmSync(one, { recursive: true, force: true, maxRetries: 5 });
  } catch (error) {
    console.error(`${path} could not be removed: ${(error as Error).message}`);
  }
}

function removeIfEmpty(directory: string): void {
  try {
    rmdirSync(directory);
  } catch {
    // The directory does not exist, or contains other files.
  }
}
