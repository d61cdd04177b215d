/** Runs the worker of a single-replica cluster on this thread. */
import { MessageChannel } from 'node:worker_threads';
import * as assert from 'uvu/assert';
import { type BuiltWorker, buildWorker } from '../../src/replica/worker/build.ts';
import type { WorkerData, WorkerMessage } from '../../src/replica/worker/protocol.ts';
import { createLane, LaneWriter } from '../../src/rings/lane-writer.ts';
import { LANE_WRITES, ROLE_LEADER } from '../../src/rings/layout.ts';
import { createRing, RingConsumer } from '../../src/rings/ring.ts';
import { createStatusBlock, StatusReader } from '../../src/rings/status-block.ts';
import { makeHostedLog, makeWorkerData } from './worker-data.ts';

/** The id of the group that the worker hosts. */
export const GROUP = 3;

/** Returns the startup data of a single-replica worker with one group, one lane and an in-memory log. */
export function birth(native: WorkerData['native'], overrides: Partial<WorkerData> = {}) {
  const lane = createLane(1 << 14, LANE_WRITES, 9);
  const completions = createRing(1 << 14);
  const status = createStatusBlock();
  const { port1, port2 } = new MessageChannel();
  port1.close();
  port2.close();
  const groups = [
    {
      groupId: GROUP,
      preferredMember: 0,
      mayLead: true,
      status,
      lanes: [{ laneId: 1, groupId: GROUP, lane, completions }],
    },
  ];
  const data = makeWorkerData(port1, { logs: [makeHostedLog(0, groups)], native, ...overrides });
  const reader = new StatusReader(status);
  return { data, status: reader, writer: new LaneWriter(lane), ring: new RingConsumer(completions) };
}

export function settle({ host }: BuiltWorker): void {
  for (let turn = 0; turn < 1000 && host.doWork() > 0; turn++);
}

/** Ticks until the worker leads its group. */
export function lead(worker: BuiltWorker, status: StatusReader): void {
  for (let tick = 0; tick < 300 && status.role !== ROLE_LEADER; tick++) {
    worker.host.tick();
    settle(worker);
  }
  assert.is(status.role, ROLE_LEADER);
}

export async function built(native: WorkerData['native']) {
  const parts = birth(native);
  const posted: WorkerMessage[] = [];
  const worker = await buildWorker(parts.data, (message) => posted.push(message));
  return { ...parts, worker, posted };
}
