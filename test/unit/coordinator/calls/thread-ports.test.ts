/** Threads announce their lanes at their ports; what a thread leaves behind is cleared away there. */
import { once } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type FromThread, type ThreadInit, ThreadPorts } from '../../../../src/coordinator/calls/thread-ports.ts';
import { createLane, LaneWriter } from '../../../../src/rings/lane-writer.ts';
import { LANE_READS, LANE_WRITES, TYPE_COMMAND } from '../../../../src/rings/layout.ts';
import { until } from '../../../support/until.ts';

function make() {
  const told: string[] = [];
  const ports = new ThreadPorts(
    {
      announce: ([lane]) => told.push(`lane ${lane?.laneId}`),
      withdraw: (laneId, group) => told.push(`without ${laneId} of ${group}`),
      endSession: (group, nonce) => told.push(`end ${nonce} of ${group}`),
    },
    new SharedArrayBuffer(128),
  );
  const open = () => ports.open({} as ThreadInit);
  return { told, ports, open };
}

function lane(laneId: number, kind: number, isKept = false): FromThread {
  const data = {
    laneId,
    groupId: 2,
    lane: createLane(1024, kind, 100 + laneId),
    completions: new SharedArrayBuffer(8),
  };
  return { kind: 'lane', isKept, lanes: [data, { ...data, completions: new SharedArrayBuffer(16) }] };
}

const test = suite('coordinator/calls/thread-ports');

test('a lane is passed to workers that start later, until it is closed', async () => {
  const { told, ports, open } = make();
  const port = open();
  assert.is((await once(port, 'message'))[0].kind, 'birth');
  port.postMessage(lane(1, LANE_WRITES));
  await until(() => told.length === 1);
  assert.equal(
    [0, 1].map((replica) => ports.lanesOf(replica, 2)[0]?.completions.byteLength),
    [8, 16],
  );
  assert.equal(ports.lanesOf(0, 1), []);
  port.postMessage({ kind: 'closeLane', laneId: 1 });
  await until(() => told.length === 2);
  assert.equal([told, ports.lanesOf(0, 2)], [['lane 1', 'without 1 of 2'], []]);
  await ports.close(1000);
});

test('a thread that exits without closing leaves only its explicit sessions', async () => {
  const { told, ports, open } = make();
  const port = open();
  port.postMessage(lane(1, LANE_WRITES));
  port.postMessage(lane(2, LANE_READS));
  port.postMessage(lane(3, LANE_WRITES, true));
  await until(() => told.length === 3);
  port.close();
  await until(() => told.length === 7);
  assert.equal(told.slice(3), ['without 1 of 2', 'end 101 of 2', 'without 2 of 2', 'without 3 of 2']);
  await ports.close(1000);
});

test('closing waits a limited time for threads that have lanes', async () => {
  const { told, ports, open } = make();
  const port = open();
  port.postMessage(lane(1, LANE_WRITES));
  await until(() => told.length === 1);
  const messages: unknown[] = [];
  port.on('message', ({ kind }) => messages.push(kind));
  await ports.close(1);
  await once(port, 'close');
  assert.equal([messages, told.length], [['birth', 'close'], 1]);
});

test('closing does not wait for an idle thread that never reads its port, but waits for calls in flight', async () => {
  const { told, ports, open } = make();
  const message = lane(1, LANE_WRITES) as Extract<FromThread, { kind: 'lane' }>;
  const writer = new LaneWriter(message.lanes[0].lane);
  writer.claim(8, TYPE_COMMAND);
  writer.publish();
  open().postMessage(message);
  await until(() => told.length === 1);
  let isClosed = false;
  const closing = ports.close(3_600_000).then(() => (isClosed = true));
  const idle = make();
  idle.open().postMessage(lane(2, LANE_READS));
  await until(() => idle.told.length === 1);
  await idle.ports.close(3_600_000);
  assert.not(isClosed);
  writer.free(1);
  await closing;
});

test.run();
