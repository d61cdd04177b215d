/** A fake transport worker without sockets, for supervisor tests. The seed selects its behavior. */
import { receiveMessageOnPort } from 'node:worker_threads';
import { WORKER_HEARTBEAT_WORD, WORKER_STOP_WORD } from '../../../src/rings/layout.ts';
import { beginTask, noteLoaded } from '../../../src/rings/task-startup.ts';
import type { TransportData, TransportMessage } from '../../../src/transport/link/worker-protocol.ts';

export const SOUND = 0;
export const REFUSES = 1;
export const DIES_ONCE = 2;
export const SILENT = 3;
/** The first run stalls once it is ready. */
export const STANDS_STILL = 4;

const TURN_MS = 1;

/** The piscina task. */
export async function run(data: TransportData): Promise<void> {
  const words = new Int32Array(data.block);
  beginTask(words, data.ownerEpoch);
  noteLoaded(words, data.ownerEpoch);
  const post = (message: TransportMessage): void => data.control.postMessage(message);
  if (data.seed === REFUSES) {
    post({ kind: 'error', code: 'ERR_SYNOD_CONFIG', message: 'the address is taken' });
    throw new Error('lost on its way');
  }
  if (data.seed !== SILENT) post({ kind: 'ready', host: '127.0.0.1', port: data.ownerEpoch, native: false });
  if (data.seed === DIES_ONCE && data.ownerEpoch === 1) throw new Error('once');
  if (data.seed === STANDS_STILL && data.ownerEpoch === 1) Atomics.wait(words, WORKER_STOP_WORD, 0);
  while (Atomics.load(words, WORKER_STOP_WORD) === 0) {
    Atomics.add(words, WORKER_HEARTBEAT_WORD, 1);
    const control = receiveMessageOnPort(data.control)?.message;
    if (control !== undefined) post({ kind: 'warning', message: `got ${control.kind}` });
    Atomics.wait(words, WORKER_STOP_WORD, 0, TURN_MS);
  }
}
