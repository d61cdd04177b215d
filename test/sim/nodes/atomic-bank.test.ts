/** A bank of transactions on three nodes. Each seed meets every fault, in its own order, and its history is checked. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { loadHostedMachine } from '../../../src/machine/hosting/load.ts';
import { effort } from '../../support/effort.ts';
import { AtomicHistory } from './atomic-history.ts';
import { Tellers } from './atomic-tellers.ts';
import { expectToPass } from './expect.ts';
import type { Operator } from './operator.ts';
import { leaderFirst, shardAt, startVoters } from './scene.ts';
import { seedsFrom } from './simulate.ts';

const machineOf = (version: number): string => new URL(`./atomic-machine.js?version=${version}`, import.meta.url).href;

type Fault = (operator: Operator, tellers: Tellers) => Promise<void>;

async function awaitTransfers(operator: Operator): Promise<void> {
  const before = operator.counts['applied'] ?? 0;
  await operator.until('transfers are applied', () => operator.counts['applied'] >= before + 10);
}

const burst = (tellers: Tellers, calls: number, ms: number): Promise<unknown> =>
  Promise.all(Array.from({ length: calls }, () => tellers.transfer(ms)));

const partition: Fault = async (operator) => {
  operator.network.isolated.add(leaderFirst(operator.voters)[0].id);
  await awaitTransfers(operator);
  await operator.idle(2000);
  operator.network.isolated.clear();
};

/** The power fails at one to three nodes while a slot is partly applied. */
const powerCut: Fault = async (operator, tellers) => {
  const { world } = operator.around;
  let isPaused = false;
  world.onPause = () => {
    isPaused = true;
  };
  const calls = burst(tellers, 30, 10);
  await operator.until('a slot is paused', () => isPaused);
  for (const host of operator.shuffled(operator.voters).slice(operator.prng.range(0, 3))) await host.stop('power cut');
  await operator.idle(1000);
  await operator.start(operator.voters);
  await calls;
};

/** Keeps a node down while the others take snapshots. Returns true if it needed one of them to catch up. */
async function missSnapshots(operator: Operator): Promise<boolean> {
  const [absent, ...others] = operator.shuffled(operator.voters);
  await operator.stop([absent]);
  await awaitTransfers(operator);
  const missed = shardAt(others[0]).commitWatermark;
  await operator.until('the others have later snapshots', async () => {
    for (const host of others) await host.execute(() => host.node?.snapshot(0));
    return others.every((host) => shardAt(host).snapshot.watermark > missed);
  });
  // They keep their logs for a member that they have heard from recently.
  await operator.around.world.sleep(2000);
  await operator.ready();
  await operator.until('the node has caught up', () => shardAt(absent).appliedWatermark > missed);
  await awaitTransfers(operator);
  return shardAt(absent).snapshot.installed > 0;
}

/** A node that has recently sent a snapshot keeps its log for longer, so one absence may not be enough. */
const snapshotTransfer: Fault = (operator) =>
  operator.until('a snapshot is installed', () => missSnapshots(operator), 60_000);

/** For three seconds, calls arrive at about four times the machine's capacity. */
const overload: Fault = async (operator, tellers) => {
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 30; step++) {
    calls.push(burst(tellers, 20, 8));
    await operator.around.world.sleep(100);
  }
  await Promise.all(calls);
};

const versionSwitch: Fault = async (operator) => {
  const version = Number(operator.voters[0].node?.status().machine?.version) + 1;
  for (const host of operator.shuffled(operator.voters)) {
    await operator.stop([host]);
    host.machine = machineOf(version);
    await operator.ready();
    await awaitTransfers(operator);
  }
  await operator.until(`version ${version} is active`, () =>
    operator.voters.every(({ node }) => node?.status().machine?.activeVersion === version),
  );
};

async function play(operator: Operator): Promise<void> {
  const { world } = operator.around;
  world.shortIntervalMs = 10;
  world.costOf = (ms) => ms;
  const hosts = await startVoters(operator, 3);
  for (const host of hosts) host.isFaulty = false;
  const tellers = new Tellers(operator);
  const faults = [partition, partition, powerCut, powerCut, snapshotTransfer, overload, versionSwitch, versionSwitch];
  while (faults.length > 0) {
    await awaitTransfers(operator);
    const [fault] = faults.splice(operator.prng.range(0, faults.length), 1);
    operator.count(fault.name);
    await fault(operator, tellers);
    await operator.ready();
  }
  await awaitTransfers(operator);
  await tellers.close(hosts);
}

const test = suite('sim nodes: atomic bank');

test('transactions stay atomic and strictly serializable through every fault', async () => {
  // Loading takes real time.
  for (const version of [2, 3]) await loadHostedMachine(machineOf(version));
  const settings = { machine: machineOf(1), shards: 1, snapshotsKept: 1, payloadBytesMax: 1 << 16, laneBytes: 1 << 20 };
  const results = await expectToPass(seedsFrom(1, effort(1, 20)), play, settings);
  for (const outcome of ['unknown', 'repeated', 'shed', 'refused at a later entry', 'linearizable read', 'stale read'])
    assert.ok(
      results.some(({ counts }) => counts[outcome] > 0),
      `no call was counted as '${outcome}'`,
    );
});

/** Checks a history in which Ann has paid Bob, and a later read has seen so many of their changes. */
function checkPayment(seen: [number, number], journalOfBob: number[], isStale = false, amount = 5): void {
  const history = new AtomicHistory();
  history.end(history.begin(Object.entries({ ann: -5, bob: 5 })), 'applied');
  const [ann, bob] = [-5, amount].map((one, at) => ({ balance: one * seen[at], changes: seen[at] }));
  history.end(history.begin([], isStale), 'none', Object.entries({ ann, bob }));
  history.check(new Map(Object.entries({ ann: [0], bob: journalOfBob })));
}

test('the check notices a half or repeated transfer, a wrong balance, and a torn or outdated read', () => {
  checkPayment([1, 1], [0]);
  checkPayment([0, 0], [0], true);
  assert.throws(() => checkPayment([1, 0], []), /was booked/);
  assert.throws(() => checkPayment([1, 1], [0, 0]), /was booked/);
  assert.throws(() => checkPayment([1, 1], [0], false, 6), /wrong balance/);
  assert.throws(() => checkPayment([1, 0], [0], true), /no serial order/);
  assert.throws(() => checkPayment([0, 0], [0]), /began after its end/);
});

test.run();
