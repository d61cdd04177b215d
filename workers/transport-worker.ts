/** The entry point of a transport worker. The build replaces this file with its bundle. */
import type { TransportData } from '../src/transport/link/worker-protocol.ts';
import { StandIn } from '../src/transport/worker/stand-in.ts';
import { run as runTransport } from '../src/transport/worker/task.ts';

/** Importing this module is all that a spare thread can do ahead of its task. */
export function preload(): void {}

export async function run(data: TransportData): Promise<void> {
  if (data.isThreadShared !== true) return runTransport(data);
  const standIn = new StandIn((message) => data.control.postMessage({ kind: 'warning', message }));
  try {
    await runTransport(data, standIn);
  } finally {
    await standIn.close();
  }
}
