/** Tests that each worker's startup data has the settings and only that worker's memory. */

import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateOptions } from '../../../../src/config/index.ts';
import type { Topology } from '../../../../src/coordinator/workers/topology.ts';
import { WorkerDataFactory } from '../../../../src/coordinator/workers/worker-data.ts';
import { FIRST_FIT } from '../../../../src/paxos/preferred-leader.ts';
import { openNodeDirectory } from '../../../../src/storage/datadir/node-directory.ts';
import { replicaOfNode } from '../../../../src/storage/datadir/replica-directories.ts';

const test = suite('coordinator/workers/worker-data');

const make = (topology: Partial<Topology>): WorkerDataFactory =>
  new WorkerDataFactory(
    validateOptions({ directory: '/d', shards: 4, batchBytes: 5000, windowSlots: 7, tickMs: 3 }),
    { logs: 2, workers: 2, nodeIds: [10, 20, 30], hosted: [0, 1, 2], ...topology },
    {
      clusterId: 9,
      routesByTag: true,
      logDirectory: (replica, log) => `${replica}/${log}`,
      snapshotDirectory: (replica) => `${replica}`,
      isUnverified: () => false,
      trust: () => {},
      hasLostState: (replica) => replica === 1,
      lock: undefined,
    },
  );

test('every setting that a worker uses is passed to it under its name', () => {
  const { timeStages, ...tuning } = make({}).of(0, 0, () => []).tuning;
  assert.is(timeStages, true);
  assert.equal([tuning.batchBytesTarget, tuning.windowSlotsMax, tuning.tickMs], [5000, 7, 3]);
  assert.ok(Object.values(tuning).every((value) => Number.isSafeInteger(value) && Number(value) > 0));
});

test('a worker has the logs of its replica, with their groups and lanes', () => {
  const lane = { laneId: 5 } as never;
  const { logs, memberIndex, forwards, snapshots } = make({}).of(1, 1, (replica, group) =>
    replica === 1 && group === 3 ? [lane] : [],
  );
  assert.equal([memberIndex, forwards, snapshots.directory, snapshots.turn.worker], [1, false, '1', 3]);
  const [{ log, groups }] = logs;
  assert.equal([logs.length, log.logNumber, log.directory, log.nodeId, log.hasLostState], [1, 1, '1/1', 20, true]);
  assert.equal(
    groups.map(({ groupId, preferredMember, lanes }) => [groupId, preferredMember, lanes.length]),
    [
      [1, FIRST_FIT, 0],
      [3, FIRST_FIT, 1],
    ],
  );
});

test('in a node, the local replica forwards commands, and the transport worker knows the group workers', () => {
  const births = make({ hosted: [2] });
  const { memberIndex, laneReplica, forwards } = births.of(0, 0, () => []);
  assert.equal([memberIndex, laneReplica, forwards], [2, 0, true]);
  assert.equal(
    births.transported(0).map(({ workerIndex, groups, links }) => [workerIndex, groups, links.length]),
    [
      [0, [0, 2], 2],
      [1, [1, 3], 2],
    ],
  );
});

test('with a fixed seed, replicas get another one after a restart, a rollback and the loss of the directory', () => {
  const root = mkdtempSync(join(tmpdir(), 'synod-seed-'));
  const [directory, copy] = [join(root, 'data'), join(root, 'copy')];
  const identity = { cluster: 'c', id: 1, memberIds: [1, 2, 3], shards: 1, workers: 1, bootstrap: true };
  const start = (): number => {
    const opened = openNodeDirectory({ ...identity, directory, lostReplicas: 'refuse' });
    const config = validateOptions({ directory, shards: 1, seed: 7 });
    const topology = { logs: 1, workers: 1, nodeIds: [1, 2, 3], hosted: [0] };
    const { seed } = new WorkerDataFactory(config, topology, replicaOfNode(opened)).of(0, 0, () => []);
    opened.release();
    return seed;
  };
  try {
    const seeds = [start()];
    cpSync(directory, copy, { recursive: true });
    seeds.push(start());
    cpSync(copy, directory, { recursive: true });
    seeds.push(start());
    rmSync(directory, { recursive: true });
    assert.is(new Set([...seeds, start()]).size, 4);
  } finally {
    rmSync(root, { recursive: true });
  }
});

test.run();
