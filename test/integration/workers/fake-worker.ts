/**
 * A fake worker without logs or groups, for supervisor tests. `machine` selects its behavior. Each run increments its
 * own shared word, so a test can see whether the thread of an earlier run is still alive.
 */
import { receiveMessageOnPort } from 'node:worker_threads';
import type { WorkerData, WorkerMessage } from '../../../src/replica/worker/protocol.ts';
import { WORKER_CLOCK_WORD, WORKER_HEARTBEAT_WORD, WORKER_STOP_WORD } from '../../../src/rings/layout.ts';
import { beginTask, noteLoaded } from '../../../src/rings/task-startup.ts';

const TURN_MS = 1;
/** How long the behaviors 'tells' and 'replays' show progress before they are ready. */
export const TELLING_MS = 4000;
const TELLS = 32;
/** How long the behavior 'loads' takes to load its modules. */
const LOADING_MS = 400;
/** How many times the behavior 'crashes' crashes. */
export const CRASHES = 3;

/** The word in which the run with owner epoch `epoch` counts its iterations. */
export const lifeWord = (epoch: number): number => WORKER_CLOCK_WORD + epoch;

/** The piscina task. */
export async function run(data: WorkerData): Promise<void> {
  const words = new Int32Array(data.block);
  const post = (message: WorkerMessage): void => data.control.postMessage(message);
  const isFirst = data.ownerEpoch === 1;
  beginTask(words, data.ownerEpoch);
  if (data.machine === 'loads') {
    Atomics.wait(words, WORKER_STOP_WORD, 0, LOADING_MS);
    Atomics.add(words, lifeWord(data.ownerEpoch), 1);
  }
  noteLoaded(words, data.ownerEpoch);
  if (data.machine === 'damaged') {
    post({ kind: 'error', code: 'ERR_SYNOD_LOG_DAMAGED', message: 'it rots', groupId: undefined, slot: undefined });
    throw new Error('lost on its way');
  }
  if (data.machine === 'throws') throw new Error('no good');
  for (let n = 0; n < TELLS && (data.machine === 'tells' || data.machine === 'replays'); n++) {
    if (data.machine === 'replays') Atomics.add(words, WORKER_HEARTBEAT_WORD, 1);
    else post({ kind: 'progress', what: 'log', bytes: n, total: TELLS });
    Atomics.wait(words, WORKER_STOP_WORD, 0, TELLING_MS / TELLS);
  }
  if (data.machine === 'late') {
    // It must not update the heartbeat, which counts as progress during a start.
    Atomics.wait(words, WORKER_STOP_WORD, 0);
    return;
  }
  post({
    kind: 'ready',
    device: 'fake',
    deviceReason: 'asked for',
    durable: false,
    native: false,
    recoveredRecords: data.ownerEpoch,
    recoveredBytes: 0,
  });
  if (data.machine === 'crashes' && data.ownerEpoch <= CRASHES) throw new Error('again');
  if (data.machine === 'returns' && isFirst) return;
  if (data.machine === 'stands still' && isFirst) Atomics.wait(words, WORKER_STOP_WORD, 0);
  if (data.machine === 'lingers' && isFirst) {
    setInterval(() => Atomics.add(words, lifeWord(data.ownerEpoch), 1), TURN_MS);
    throw new Error('the task ends, its thread goes on');
  }
  turnUntilStop(data, words, post);
}

/** Updates the heartbeat, and echoes suspicions as warnings, until it receives STOP. */
function turnUntilStop(data: WorkerData, words: Int32Array, post: (message: WorkerMessage) => void): void {
  while (Atomics.load(words, WORKER_STOP_WORD) === 0) {
    Atomics.add(words, WORKER_HEARTBEAT_WORD, 1);
    Atomics.add(words, lifeWord(data.ownerEpoch), 1);
    const control = receiveMessageOnPort(data.control)?.message;
    if (control?.kind === 'suspect') post({ kind: 'warning', message: `suspects ${control.memberIndex}` });
    Atomics.wait(words, WORKER_STOP_WORD, 0, TURN_MS);
  }
}
