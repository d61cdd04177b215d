/** The faults that a bank of three nodes meets while its tellers work. */
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { leaderFirst, shardAt, startVoters } from '../harness/scene.ts';
import type { Tellers } from './atomic-tellers.ts';

const withVersion = (machine: string, version: number): string => new URL(`?version=${version}`, machine).href;

/** Loads the later versions of a machine, which takes real time. Returns the settings for its first version. */
export async function loadBank(file: string) {
  const machine = withVersion(new URL(file, import.meta.url).href, 1);
  for (const version of [2, 3]) await loadHostedMachine(withVersion(machine, version));
  return { machine, shards: 1, snapshotsKept: 1, payloadBytesMax: 1 << 16, laneBytes: 1 << 20 };
}

export async function startBank(operator: Operator): Promise<Host[]> {
  const { world } = operator.around;
  world.shortIntervalMs = 10;
  world.costOf = (ms) => ms;
  const hosts = await startVoters(operator, 3);
  for (const host of hosts) host.isFaulty = false;
  return hosts;
}

export type Fault = (operator: Operator, tellers: Tellers) => Promise<void>;

export async function awaitTransfers(operator: Operator): Promise<void> {
  const before = operator.counts['applied'] ?? 0;
  await operator.until('transfers are applied', () => operator.counts['applied'] >= before + 10);
}

const burst = (tellers: Tellers, calls: number, ms: number): Promise<unknown> =>
  Promise.all(Array.from({ length: calls }, () => tellers.transfer(ms)));

export const partition: Fault = async (operator) => {
  operator.network.isolated.add(leaderFirst(operator.voters)[0].id);
  await awaitTransfers(operator);
  await operator.idle(2000);
  operator.network.isolated.clear();
};

/** The power fails at one to three nodes while a slot is partly applied. */
export const powerCut: Fault = async (operator, tellers) => {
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

/** Takes snapshots that an absent member needs. Returns a slot that it has missed. */
export async function leaveBehind(operator: Operator, others: readonly Host[]): Promise<number> {
  const missed = shardAt(others[0]).commitWatermark;
  await operator.until('the others have later snapshots', async () => {
    for (const host of others) await host.execute(() => host.node?.snapshot(0));
    return others.every((host) => shardAt(host).snapshot.watermark > missed);
  });
  // They keep their logs for a member that they have heard from recently.
  await operator.around.world.sleep(2000);
  return missed;
}

/** Keeps a node down while the others take snapshots. Returns true if it needed one of them to catch up. */
async function missSnapshots(operator: Operator): Promise<boolean> {
  const [absent, ...others] = operator.shuffled(operator.voters);
  await operator.stop([absent]);
  await awaitTransfers(operator);
  const missed = await leaveBehind(operator, others);
  await operator.ready();
  await operator.until('the node has caught up', () => shardAt(absent).appliedWatermark > missed);
  await awaitTransfers(operator);
  return shardAt(absent).snapshot.installed > 0;
}

/** A node that has recently sent a snapshot keeps its log for longer, so one absence may not be enough. */
export const snapshotTransfer: Fault = (operator) =>
  operator.until('a snapshot is installed', () => missSnapshots(operator), 60_000);

/** For three seconds, calls arrive at about four times the machine's capacity. */
export const overload: Fault = async (operator, tellers) => {
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 30; step++) {
    calls.push(burst(tellers, 20, 8));
    await operator.around.world.sleep(100);
  }
  await Promise.all(calls);
};

export const versionSwitch: Fault = async (operator) => {
  const version = Number(operator.voters[0].node?.status().machine?.version) + 1;
  for (const host of operator.shuffled(operator.voters)) {
    await operator.stop([host]);
    host.machine = withVersion(host.machine, version);
    await operator.ready();
    await awaitTransfers(operator);
  }
  await operator.until(`version ${version} is active`, () =>
    operator.voters.every(({ node }) => node?.status().machine?.activeVersion === version),
  );
};

/** Injects each fault once, in random order. `check` runs whenever the cluster has recovered from one. */
export async function injectAll(
  operator: Operator,
  tellers: Tellers,
  all: readonly Fault[],
  check?: () => Promise<void>,
): Promise<void> {
  for (const faults = [...all]; faults.length > 0;) {
    await awaitTransfers(operator);
    const [fault] = faults.splice(operator.prng.range(0, faults.length), 1);
    operator.count(fault.name);
    await fault(operator, tellers);
    await operator.ready();
    await check?.();
  }
  await awaitTransfers(operator);
}
