/** Workers with far more groups than processor time: a turn of each takes as long as two ticks, and no turn is made up for. */
import { MessageChannel } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { AWAKE_AT_START, QUIESCE_TICKS } from '../../../../src/base/limits.ts';
import { RULES_07 } from '../../../../src/base/rules.ts';
import { validateOptions } from '../../../../src/config/index.ts';
import { WorkerDataFactory } from '../../../../src/coordinator/workers/worker-data.ts';
import { volatileDirectory } from '../../../../src/open/open-cluster.ts';
import { AllocationMeter } from '../../../../src/platform/allocation-meter.ts';
import { buildWorker } from '../../../../src/replica/worker/build.ts';
import { ControlHandler } from '../../../../src/replica/worker/control-handler.ts';
import { ROLE_LEADER } from '../../../../src/rings/layout.ts';
import { StatusReader } from '../../../../src/rings/status-block.ts';
import { COUNTER_MACHINE } from '../../../support/counter-path.ts';

const SHARDS = 150;
const MEMBERS = [0, 1, 2];
/** Heartbeats come so often that few groups load the links like thousands. */
const TIMING = { heartbeatTicks: 2, electionTimeoutTicks: 16, electionJitterTicks: 12, leaseMs: 0 };
const TICKS_PER_TURN = 2;

async function build(shards: number, timing: object) {
  const memory = { durability: 'memory', memoryLogBytes: 1 << 25, native: 'off' } as const;
  const config = validateOptions({ replicas: 3, shards, workers: 1, machine: COUNTER_MACHINE, ...memory, ...timing });
  const topology = { logs: 1, workers: 1, nodeIds: MEMBERS.map((member) => member + 1), hosted: MEMBERS };
  const births = new WorkerDataFactory(config, topology, volatileDirectory());
  const { port1: control } = new MessageChannel();
  control.close();
  const workers = await Promise.all(
    MEMBERS.map((member) => buildWorker({ ...births.of(member, 0, () => []), ownerEpoch: 1, control }, () => {})),
  );
  const pass = (ticks: number): void => {
    for (let tick = 0; tick < ticks; tick++) {
      for (const { host, ports } of workers) {
        if (tick % TICKS_PER_TURN === 0) host.doWork();
        ports.report();
        host.tick();
      }
    }
  };
  return { workers, pass, replicas: births.memory.status.flat().map((block) => new StatusReader(block)) };
}

const test = suite('runtime, many groups');

test('each group elects a leader once, and then quiesces', async () => {
  const { workers, pass, replicas } = await build(SHARDS, TIMING);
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

for (const [moment, ticksBefore] of [
  ['before the first elections', 0],
  ['in an idle cluster', 3 * QUIESCE_TICKS],
] as const) {
  test(`an agreement on a switch ${moment} wakes only some groups at once, and all switch`, async () => {
    const { workers, pass } = await build(AWAKE_AT_START + 32, { leaseMs: 0 });
    const groups = workers[0].host.groups.map(({ driver }) => driver);
    pass(ticksBefore);
    for (const worker of workers) {
      const waiting = [{ kind: 'machineAgreed', agreement: { isAgreed: true, rules: RULES_07 } }];
      const receive = (): unknown => waiting.shift();
      new ControlHandler(worker, new AllocationMeter(), () => {}, receive).handleAll();
    }
    assert.is(groups.filter(({ replica }) => !replica.state.isQuiesced).length, AWAKE_AT_START);
    pass(1.75 * QUIESCE_TICKS);
    assert.ok(groups.every(({ applier }) => applier.version.rules === RULES_07));
    assert.ok(workers[0].host.isQuiet, 'the switch does not keep the later groups awake');
    for (const { close } of workers) close();
  });
}

test('followers that wake their groups for a switch long before the leaders do start no election', async () => {
  const { workers, pass } = await build(AWAKE_AT_START + 32, { leaseMs: 0 });
  const late = workers[2].host;
  const ballots = () => late.groups.slice(AWAKE_AT_START).map(({ driver }) => driver.replica.state.promisedBallot);
  pass(3 * QUIESCE_TICKS);
  const before = ballots();
  for (const { host } of workers.slice(0, 2)) host.agreeOnMachine({ isAgreed: true, rules: RULES_07 });
  pass(3 * QUIESCE_TICKS);
  assert.equal(ballots(), before);
  late.agreeOnMachine({ isAgreed: true, rules: RULES_07 });
  pass(2 * QUIESCE_TICKS);
  assert.ok(late.groups.every(({ driver }) => driver.applier.version.rules === RULES_07));
  for (const { close } of workers) close();
});

test.run();
