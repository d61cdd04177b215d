/** The reads of watches and subscriptions that wait for the window; `overload.test.ts` has the users' reads. */
import { setTimeout as delay, setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER } from '../../../src/api/calls.ts';
import { timedOutUnsent } from '../../../src/api/deadline.ts';
import { refusedForOverload } from '../../../src/api/overload.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { Batch } from '../../../src/client/batcher.ts';
import { ReadQueue } from '../../../src/client/read-queue.ts';
import type { Result, Target, Transport } from '../../../src/client/transport.ts';

const FIRST_WINDOW = 4096;
/** Every request is overdue from the start. */
const TIMEOUT_MS = -1;

/** Fills the window, queues two more batches, and fails the first with `error`. Returns what happened to the two. */
async function afterFailure(error: SynodError): Promise<{ sent: number; failed: string[] }> {
  const answers: ((results: Result[]) => void)[] = [];
  const transport = { read: () => new Promise((resolve) => answers.push(resolve)) } as unknown as Transport;
  const failed: string[] = [];
  const queue = new ReadQueue(transport, (batch, index, result) => {
    if (batch.keys[index] === 'waiting') failed.push((result as SynodError).code);
  });
  for (const key of ['first', 'waiting', 'waiting']) {
    const batch = new Batch({ shard: 0 } as Target, 'linearizable', 'persistent', TIMEOUT_MS, undefined);
    for (let i = key === 'first' ? FIRST_WINDOW : 1; i > 0; i--)
      batch.add(key, new Uint8Array(1), BYTES_RECEIVER, () => {});
    queue.add(batch);
  }
  // Timers fire in order, so a time limit of the waiting batches would have ended them by now.
  await delay(1);
  answers[0](new Array(FIRST_WINDOW).fill(error));
  await turn();
  return { sent: answers.length - 1, failed };
}

const test = suite('client/read-queue');

test('under overload, waiting reads keep their turn beyond their timeout', async () => {
  assert.equal(await afterFailure(refusedForOverload('shard 0')), { sent: 2, failed: [] });
});

test('in an outage, waiting reads fail, so that those of ended subscriptions do not pile up', async () => {
  assert.equal(await afterFailure(timedOutUnsent()), { sent: 0, failed: ['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_TIMEOUT'] });
});

test('a batch that a node has served in part narrows the window, so that the refused reads get their turn', async () => {
  const answers: ((results: Result[]) => void)[] = [];
  const transport = { read: () => new Promise((resolve) => answers.push(resolve)) } as unknown as Transport;
  const queue = new ReadQueue(transport, () => {});
  const quarter = FIRST_WINDOW / 4;
  for (const size of [FIRST_WINDOW, quarter, quarter]) {
    const batch = new Batch({ shard: 0 } as Target, 'linearizable', 'persistent', TIMEOUT_MS, undefined);
    for (let i = 0; i < size; i++) batch.add('key', new Uint8Array(1), BYTES_RECEIVER, () => {});
    queue.add(batch);
  }
  answers[0](new Array(FIRST_WINDOW).fill(refusedForOverload('shard 0')).fill(new Uint8Array(1), 0, quarter));
  await turn();
  assert.is(answers.length, 2);
});

test.run();
