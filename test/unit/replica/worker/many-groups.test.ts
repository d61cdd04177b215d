/** Workers with far more groups than processor time: a turn of each takes as long as two ticks, and no turn is made up for. */
import { MessageChannel } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { QUIESCE_TICKS } from '../../../../src/base/limits.ts';
import { validateOptions } from '../../../../src/config/index.ts';
import { WorkerDataFactory } from '../../../../src/coordinator/workers/worker-data.ts';
import { volatileDirectory } from '../../../../src/open/open-cluster.ts';
import { buildWorker } from '../../../../src/replica/worker/build.ts';
import { ROLE_LEADER } from '../../../../src/rings/layout.ts';
import { StatusReader } from '../../../../src/rings/status-block.ts';

const SHARDS = 150;
const MEMBERS = [0, 1, 2];
/** Heartbeats come so often that few groups load the links like thousands. */
const TIMING = { heartbeatTicks: 2, electionTimeoutTicks: 16, electionJitterTicks: 12, leaseMs: 0 };
const TICKS_PER_TURN = 2;

const test = suite('runtime, many groups');

test('each group elects a leader once, and then quiesces', async () => {
  const memory = { durability: 'memory', memoryLogBytes: 1 << 25, native: 'off' } as const;
  const config = validateOptions({ replicas: 3, shards: SHARDS, workers: 1, machine: 'counter', ...memory, ...TIMING });
  const topology = { logs: 1, workers: 1, nodeIds: MEMBERS.map((member) => member + 1), hosted: MEMBERS };
  const births = new WorkerDataFactory(config, topology, volatileDirectory());
  const { port1: control } = new MessageChannel();
  control.close();
  const workers = await Promise.all(
    MEMBERS.map((member) => buildWorker({ ...births.of(member, 0, () => []), ownerEpoch: 1, control }, () => {})),
  );
  const pass = (ticks: number): void => {
    for (let tick = 0; tick < ticks; tick++) {
      for (const { host } of workers) {
        if (tick % TICKS_PER_TURN === 0) host.doWork();
        host.tick();
      }
    }
  };
  const replicas = births.memory.status.flat().map((block) => new StatusReader(block));
  pass(QUIESCE_TICKS);
  assert.is(replicas.filter(({ role }) => role === ROLE_LEADER).length, SHARDS);
  pass(QUIESCE_TICKS);
  assert.is(
    replicas.reduce((sum, { elections }) => sum + elections, 0),
    SHARDS,
  );
  assert.ok(workers.every(({ host }) => host.isQuiet));
  for (const { close } of workers) close();
});

test.run();
