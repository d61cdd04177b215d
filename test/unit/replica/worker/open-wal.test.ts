/** A worker over several logs: each recovers its own groups, reports on its own, and the worker tells one account of all. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MessageChannel } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { softwareChecksum } from '../../../../src/base/crc32c.ts';
import { ENTRY_CHUNKS, LOG_SEGMENT_BYTES } from '../../../../src/base/limits.ts';
import { makeVolatileControl } from '../../../../src/platform/memory/volatile-memory.ts';
import { buildWorker } from '../../../../src/replica/worker/build.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { MultiWalScheduler } from '../../../../src/replica/worker/multi-wal-scheduler.ts';
import { openWorkerLog, type WorkerLog } from '../../../../src/replica/worker/open-wal.ts';
import type { WorkerMessage } from '../../../../src/replica/worker/protocol.ts';
import { LogFailure } from '../../../../src/replica/worker/scheduler.ts';
import { createLane, LaneWriter } from '../../../../src/rings/lane-writer.ts';
import { GROUP_ERROR_LOG, LANE_WRITES, ROLE_LEADER, workerWords } from '../../../../src/rings/layout.ts';
import { createRing, RingConsumer } from '../../../../src/rings/ring.ts';
import { createStatusBlock, StatusReader } from '../../../../src/rings/status-block.ts';
import { FsDevice } from '../../../../src/storage/wal/fs-device.ts';
import { MemoryDevice } from '../../../../src/storage/wal/open-device.ts';
import type { RecoveredRecord, WalDevice } from '../../../../src/storage/wal/wal.ts';
import { hasCode } from '../../../support/device-suite.ts';
import { takeCompletions } from '../../../support/lane-kit.ts';
import { appendPromise, appendVote } from '../../../support/log-fixture.ts';
import { makeHostedLog, makeWorkerData } from '../../../support/worker-data.ts';

interface Place {
  directory: string;
  chunks: SharedArrayBuffer[];
  volatileControl: SharedArrayBuffer;
}

const test = suite<{ place: Place }>('replica/worker/open-wal');

/** A worker of two logs with one group each, its lanes and what it posts. */
function birth() {
  const { port1, port2 } = new MessageChannel();
  port1.close();
  port2.close();
  const groups = [0, 1].map((groupId) => {
    const lane = createLane(1 << 14, LANE_WRITES, 9 + groupId);
    const completions = createRing(1 << 14);
    const status = createStatusBlock();
    const data = {
      groupId,
      preferredMember: 0,
      mayLead: true,
      status,
      lanes: [{ laneId: groupId, groupId, lane, completions }],
    };
    return {
      data,
      status: new StatusReader(status),
      writer: new LaneWriter(lane),
      ring: new RingConsumer(completions),
    };
  });
  const block = new SharedArrayBuffer(workerWords(2) * 4);
  const logs = groups.map(({ data }) => makeHostedLog(data.groupId, [data]));
  return { data: makeWorkerData(port1, { logs, block }), groups };
}

test('each group leads and answers on its own log, and recovers from it', async () => {
  const { data, groups } = birth();
  for (const life of [1, 2]) {
    const worker = await buildWorker({ ...data, ownerEpoch: life }, () => {});
    assert.instance(worker.host, MultiWalScheduler);
    const settle = (): void => {
      for (let turn = 0; turn < 1000 && worker.host.doWork() > 0; turn++);
    };
    for (let tick = 0; tick < 300 && groups.some(({ status }) => status.role !== ROLE_LEADER); tick++) {
      worker.host.tick();
      settle();
    }
    for (const { status, writer, ring } of groups) {
      if (life === 1) {
        writer.claimOpen();
        writer.publish();
      }
      writer.route(0, status.leadership);
      settle();
      if (life === 1) assert.ok(takeCompletions(ring).runs > 0);
    }
    worker.ports.report();
    for (const { status } of groups) {
      assert.is(status.role, ROLE_LEADER);
      assert.ok(status.logBytes > 0);
      assert.ok(status.applied > 0);
    }
    const ready = worker.ready as Extract<WorkerMessage, { kind: 'ready' }>;
    if (life === 1) assert.is(ready.recoveredRecords, 0);
    else assert.ok(ready.recoveredRecords >= 2);
    assert.is(ready.device, 'memory');
    worker.close();
  }
});

test('a failed log stops only its own groups', async () => {
  const { data, groups } = birth();
  const posted: WorkerMessage[] = [];
  const worker = await buildWorker(data, (message) => posted.push(message));
  worker.host.stop(worker.host.group(1) as GroupRunner, new LogFailure(5));
  assert.is(groups[1].status.error, GROUP_ERROR_LOG);
  assert.is(groups[0].status.error, 0);
  assert.is(worker.host.group(0)?.isRunning, true);
  assert.ok(posted.some((message) => message.kind === 'warning' && /shard 1 stopped/.test(message.message)));
  worker.close();
});

// The log of a worker: which one it gets, and what a successor finds in it.

/** The group that log-fixture appends for. */
const GROUP = 5;

test.before.each((context) => {
  context.place = {
    directory: mkdtempSync(join(tmpdir(), 'synod-worker-log-')),
    chunks: Array.from({ length: ENTRY_CHUNKS }, () => new SharedArrayBuffer(LOG_SEGMENT_BYTES)),
    volatileControl: makeVolatileControl(ENTRY_CHUNKS),
  };
});
test.after.each(({ place }) => rmSync(place.directory, { recursive: true }));

/** Opens the log as a worker does; every life of it has a device of its own. */
function open(place: Place, device: WalDevice, groups = [GROUP], nodeId = 1) {
  const records: RecoveredRecord[] = [];
  const opened = openWorkerLog(
    {
      ...place,
      device,
      checksum: softwareChecksum,
      clusterId: 7,
      nodeId,
      logNumber: 0,
      groupIds: new Set(groups),
      mayRejoin: false,
      hasLostState: false,
    },
    { onRecord: (record) => records.push({ ...record }), onStateLost: () => {} },
  );
  return { ...opened, records };
}

function append({ log }: WorkerLog): void {
  appendVote(log, 0, 'first');
  appendPromise(log, 1);
  appendVote(log, 2, 'third');
  log.submit(true);
  log.poll();
}

const devices: Record<string, (place: Place) => WalDevice> = {
  memory: () => new MemoryDevice(),
  fs: ({ directory, chunks }) => new FsDevice(directory, chunks, true),
};

for (const [name, make] of Object.entries(devices)) {
  test(`${name}: the first run recovers nothing, and the second recovers the records of the first in order`, ({
    place,
  }) => {
    const first = open(place, make(place));
    assert.equal([first.recoveredRecords, first.records], [0, []]);
    append(first);
    first.log.device.close();
    const second = open(place, make(place));
    assert.equal(
      second.records.map(({ slot }) => slot),
      [0, 1, 2],
    );
    assert.is(second.recoveredRecords, 3);
    assert.ok(second.recoveredBytes > 0);
    second.log.device.close();
  });

  test(`${name}: a successor appends after the records that it recovered`, ({ place }) => {
    const first = open(place, make(place));
    append(first);
    first.log.device.close();
    const second = open(place, make(place));
    const before = second.records.at(-1)!.position;
    assert.ok(appendVote(second.log, 3, 'fourth') > before);
    second.log.submit(true);
    second.log.device.close();
    const third = open(place, make(place));
    assert.equal(
      third.records.map(({ slot }) => slot),
      [0, 1, 2, 3],
    );
    third.log.device.close();
  });

  test(`${name}: records of a group that is not hosted are never left out silently`, ({ place }) => {
    const first = open(place, make(place));
    append(first);
    first.log.device.close();
    const device = make(place);
    assert.throws(() => open(place, device, [GROUP + 1]), hasCode('ERR_SYNOD_DIRECTORY_MISMATCH'));
    device.close();
  });
}

test('fs: the log of another node is refused', ({ place }) => {
  const first = open(place, devices['fs'](place));
  append(first);
  first.log.device.close();
  const device = devices['fs'](place);
  assert.throws(() => open(place, device, [GROUP], 2), hasCode('ERR_SYNOD_DIRECTORY_MISMATCH'));
  device.close();
});

test('only the memory device is volatile', ({ place }) => {
  const durable = open(place, devices['fs'](place));
  append(durable);
  assert.is(new Float64Array(place.volatileControl)[0], 0);
  durable.log.device.close();
});

test.run();
