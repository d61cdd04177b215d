/** Every inspection is settled: by its answer, by the failure of its query, or by the death of its worker. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../../src/base/errors.ts';
import { closed } from '../../../../src/coordinator/calls/errors.ts';
import { Allocations, type Inspection, Inspections } from '../../../../src/coordinator/workers/inspections.ts';
import type { WorkerSlot } from '../../../../src/coordinator/workers/supervisor.ts';
import { REPLY_OK, REPLY_QUERY_FAILED } from '../../../../src/rings/layout.ts';

const slot = (replica: number, isUp = true): WorkerSlot => ({ replica, worker: 0, isUp }) as WorkerSlot;
const codeOf = (promise: Promise<Inspection>): Promise<string> =>
  promise.then(
    () => 'resolved',
    (error: SynodError) => error.code,
  );

const test = suite('coordinator/workers/inspections');

test('responses are matched to their requests in any order', async () => {
  const inspections = new Inspections();
  const asked: number[] = [];
  const answers = [0, 1, 2].map((replica) => inspections.request(slot(replica), (requestId) => asked.push(requestId)));
  for (const at of [2, 0, 1]) {
    const requestId = asked[at];
    inspections.settle({ kind: 'inspected', requestId, status: REPLY_OK, applied: at, reply: Uint8Array.of(at) });
  }
  assert.equal(
    await Promise.all(answers),
    [0, 1, 2].map((at) => ({ applied: at, reply: Uint8Array.of(at) })),
  );
});

test('a query that threw rejects with the message of the machine', async () => {
  const inspections = new Inspections();
  let asked = 0;
  const answer = inspections.request(slot(0), (requestId) => {
    asked = requestId;
  });
  const reply = new TextEncoder().encode('no such key');
  inspections.settle({ kind: 'inspected', requestId: asked, status: REPLY_QUERY_FAILED, applied: 1, reply });
  const error = await answer.then(
    () => undefined,
    (reason: SynodError) => reason,
  );
  assert.is(error?.code, 'ERR_SYNOD_MACHINE_FAILED');
  assert.match(error!.message, /no such key/);
});

test('the death of a worker rejects only the inspections sent to it', async () => {
  const inspections = new Inspections();
  const [dead, alive] = [slot(0), slot(1)];
  let asked = 0;
  const lost = codeOf(inspections.request(dead, () => {}));
  const kept = codeOf(
    inspections.request(alive, (requestId) => {
      asked = requestId;
    }),
  );
  inspections.fail(dead);
  assert.is(await lost, 'ERR_SYNOD_WORKER_START');
  inspections.settle({ kind: 'inspected', requestId: asked, status: REPLY_OK, applied: 0, reply: new Uint8Array(0) });
  assert.is(await kept, 'resolved');
});

test('inspections that are pending when the handle closes are rejected', async () => {
  const inspections = new Inspections();
  const asked = slot(0);
  const answer = codeOf(inspections.request(asked, () => {}));
  inspections.fail(asked, closed());
  assert.is(await answer, 'ERR_SYNOD_CLOSED');
});

test('a worker that is down gets no request, and an unexpected response is ignored', async () => {
  const inspections = new Inspections();
  assert.is(await codeOf(inspections.request(slot(0, false), () => assert.unreachable())), 'ERR_SYNOD_WORKER_START');
  inspections.settle({ kind: 'inspected', requestId: 99, status: REPLY_OK, applied: 0, reply: new Uint8Array(0) });
});

// Measurements are answered in the order of asking.

test('starting an allocation measurement returns zeros, and stopping it returns the results of the workers', async () => {
  const allocations = new Allocations();
  const slots = [0, 1].map((replica) => ({ replica, worker: 0 }) as WorkerSlot);
  const posted: number[] = [];
  const post = ({ replica }: WorkerSlot): void => void posted.push(replica);
  assert.equal(
    (await allocations.measure(slots, 'start', post)).map(({ bytes }) => bytes),
    [0, 0],
  );
  const stopped = allocations.measure(slots, 'stop', post);
  for (const slot of slots) allocations.settle(slot, { kind: 'allocation', bytes: 10 + slot.replica, commands: 5 });
  assert.equal(
    (await stopped).map(({ replica, bytes }) => [replica, bytes]),
    [
      [0, 10],
      [1, 11],
    ],
  );
  assert.equal(posted, [0, 1, 0, 1]);
});

test.run();
