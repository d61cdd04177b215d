/**
 * Thread entry of a node's transport worker: carries frames between the rings of the group workers and the peers' nodes until STOP.
 * Runs as one long piscina task with an event loop; a throw ends the task, and whoever supervises it starts a replacement: the rings
 * outlive it.
 */
import { setDefaultAutoSelectFamilyAttemptTimeout } from 'node:net';
import { receiveMessageOnPort } from 'node:worker_threads';
import { SynodError } from '../src/base/errors.ts';
import { WORKER_READY_WORD } from '../src/platform/memory/layout.ts';
import { beginTask, noteLoaded } from '../src/platform/memory/task-startup.ts';
import type { TransportControl, TransportData, TransportMessage } from '../src/transport/link/worker-protocol.ts';
import { buildTransport } from '../src/transport/worker/build.ts';

/** For one address of a host that has several: the default of 250 ms ends before a far answer comes. */
const ADDRESS_MS_MAX = 1500;

/** The piscina task. */
export async function run(data: TransportData): Promise<void> {
  const words = new Int32Array(data.block);
  beginTask(words, data.ownerEpoch);
  setDefaultAutoSelectFamilyAttemptTimeout(ADDRESS_MS_MAX);
  const post = (message: TransportMessage): void => data.control.postMessage(message);
  try {
    const transport = await buildTransport(data, post, () => noteLoaded(words, data.ownerEpoch));
    data.control.on('message', transport.control);
    Atomics.store(words, WORKER_READY_WORD, 1);
    post(transport.ready);
    await transport.agent.run();
    // What was said before the end is still done: the last stamp is for the peers.
    for (let next = receiveMessageOnPort(data.control); next !== undefined; next = receiveMessageOnPort(data.control))
      transport.control(next.message as TransportControl);
    transport.close();
  } catch (error) {
    post(describe(error));
    throw error;
  } finally {
    Atomics.store(words, WORKER_READY_WORD, 0);
    data.control.close();
  }
}

function describe(error: unknown): TransportMessage {
  const code = error instanceof SynodError ? error.code : 'ERR_SYNOD_WORKER_START';
  return { kind: 'error', code, message: error instanceof Error ? error.message : String(error) };
}
