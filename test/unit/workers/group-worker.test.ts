/** Runs the group worker's entry point on this thread, and tests ownership, readiness and stopping. */
import { once } from 'node:events';
import { MessageChannel, threadId } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { WorkerMessage } from '../../../src/replica/worker/protocol.ts';
import {
  WORKER_LOG_ERROR_WORD,
  WORKER_OWNER_WORD,
  WORKER_READY_WORD,
  WORKER_STOP_WORD,
  WORKER_THREAD_ID_WORD,
  WORKER_WORDS,
} from '../../../src/rings/layout.ts';
import { run } from '../../../workers/group-worker.ts';
import { COUNTER_MACHINE } from '../../support/counter-path.ts';
import { makeWorkerData } from '../../support/worker-data.ts';

const EPOCH = 4;

/** A worker that is told to stop before its first turn. */
function makeStoppedWorker(machine = COUNTER_MACHINE) {
  const { port1, port2 } = new MessageChannel();
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  const words = new Int32Array(block);
  words[WORKER_OWNER_WORD] = EPOCH;
  words[WORKER_STOP_WORD] = 1;
  words[WORKER_LOG_ERROR_WORD] = 5;
  const data = makeWorkerData(port1, { ownerEpoch: EPOCH, block, machine });
  const messages: WorkerMessage[] = [];
  port2.on('message', (message: WorkerMessage) => messages.push(message));
  return { data, words, messages, closed: once(port2, 'close') };
}

const failureOf = (task: Promise<void>): Promise<{ code?: string }> =>
  task.then(
    () => ({}),
    (error: { code?: string }) => error,
  );

const test = suite('workers/group-worker');

test('a task that is told to stop reports that it was ready, and exits', async () => {
  const { data, words, messages, closed } = makeStoppedWorker();
  await run(data);
  await closed;
  assert.equal(
    messages.map(({ kind }) => kind),
    ['ready'],
  );
  assert.equal(
    [words[WORKER_READY_WORD], words[WORKER_LOG_ERROR_WORD], words[WORKER_THREAD_ID_WORD]],
    [0, 0, threadId],
  );
});

test('rings that another task owns are not touched (S22)', async () => {
  const { data, words } = makeStoppedWorker();
  words[WORKER_OWNER_WORD] = EPOCH + 1;
  words[WORKER_THREAD_ID_WORD] = 77;
  const error = await failureOf(run(data));
  data.control.close();
  assert.is(error.code, 'ERR_SYNOD_INVARIANT');
  assert.equal([words[WORKER_THREAD_ID_WORD], words[WORKER_LOG_ERROR_WORD]], [77, 5]);
});

test('a failed start is reported with its code before the task throws', async () => {
  const { data, words, messages, closed } = makeStoppedWorker('./no-such-machine.js');
  const error = await failureOf(run(data));
  await closed;
  assert.is(error.code, 'ERR_SYNOD_MACHINE_MODULE');
  assert.is(messages.length, 1);
  const [told] = messages;
  assert.equal([told?.kind, told?.kind === 'error' && told.code], ['error', 'ERR_SYNOD_MACHINE_MODULE']);
  assert.is(words[WORKER_READY_WORD], 0);
});

test.run();
