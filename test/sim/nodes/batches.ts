/**
 * Runs many seeds in a series of child processes. The resident memory of one process grows slowly with each seed,
 * although its JavaScript heap does not. This file is also the child's entry point.
 */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import { type NodesResult, seedsFrom, simulateNodes } from './simulate.ts';
import type { StoryOptions } from './story.ts';

const SEEDS_PER_PROCESS = 100;
const SELF = fileURLToPath(import.meta.url);

/** Passes each result to `onResult`, which returns false to stop. */
export async function simulateInBatches(
  from: number,
  count: number,
  onResult: (result: NodesResult) => boolean,
  options: StoryOptions,
  seedsPerProcess = SEEDS_PER_PROCESS,
): Promise<void> {
  let isStopped = false;
  for (let done = 0; done < count && !isStopped; done += seedsPerProcess) {
    const child = fork(SELF, [JSON.stringify([from + done, Math.min(seedsPerProcess, count - done), options])]);
    child.on('message', (result: NodesResult) => {
      isStopped ||= !onResult(result);
      if (isStopped) child.kill();
    });
    const [code, signal] = await once(child, 'close');
    if (code !== 0 && !isStopped) throw new Error(`The seeds from ${from + done} ended with ${signal ?? code}.`);
  }
}

if (process.argv[1] === SELF) {
  const [from, count, options] = JSON.parse(process.argv[2]) as [number, number, StoryOptions];
  let sent: Promise<unknown> | undefined;
  const send = (result: NodesResult): boolean => {
    sent = new Promise((resolve) => process.send?.(result, resolve));
    return process.connected;
  };
  await simulateNodes(seedsFrom(from, count), send, options);
  await sent;
  process.exit(0);
}
