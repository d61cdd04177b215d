/**
 * The task of a node's transport worker. It moves frames between the group workers' rings and the other nodes
 * until it is told to stop. This is one long piscina task. If it throws, the supervisor starts a replacement on the
 * same rings.
 */

import { setDefaultAutoSelectFamilyAttemptTimeout } from 'node:net';
import { receiveMessageOnPort } from 'node:worker_threads';
import { engineCallback } from '../../base/engine-failure.ts';
import { SynodError } from '../../base/errors.ts';
import { WORKER_READY_WORD } from '../../rings/layout.ts';
import { beginTask, noteLoaded } from '../../rings/task-startup.ts';
import type { TransportControl, TransportData, TransportMessage } from '../link/worker-protocol.ts';
import { buildTransport } from './build.ts';
import type { StandIn } from './stand-in.ts';

/** The connect timeout for each address of a host. Node's default of 250 ms is too short for distant hosts. */
const ADDRESS_MS_MAX = 1500;

/**
 * Runs the transport worker until it is told to stop. The piscina thread pool calls this function as a single long
 * task.
 */
export async function run(data: TransportData, standIn?: StandIn): Promise<void> {
  const words = new Int32Array(data.block);
  beginTask(words, data.ownerEpoch);
  setDefaultAutoSelectFamilyAttemptTimeout(ADDRESS_MS_MAX);
  const post = (message: TransportMessage): void => data.control.postMessage(message);
  try {
    const transport = await buildTransport(data, post, () => noteLoaded(words, data.ownerEpoch), standIn);
    data.control.on('message', engineCallback(transport.control));
    Atomics.store(words, WORKER_READY_WORD, 1);
    post(transport.ready);
    await transport.agent.run();
    // Handle the control messages that are still queued before closing the links. One of them may carry this node's
    // final generation stamp, which the peers need in order to detect a later rollback of its disk.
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
