/** Messages between shards on simulated nodes: crashes, deployments, changes of members and diverged replicas. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Node } from '../../../../src/handles/node.ts';
import type { Opened } from '../../../../src/index.ts';
import { loadHostedMachine } from '../../../../src/machine/hosting/load.ts';
import { effort } from '../../../support/effort.ts';
import { ANN, BOB, SHARDS } from '../../../support/message-shards.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, startVoters } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import type forward from '../machines/forward-machine.ts';
import { deploy } from './sum-scene.ts';

const test = suite('sim node messages');

const machineOf = (query: string): string => new URL(`../machines/forward-machine.js?${query}`, import.meta.url).href;
const [GOOD, BAD, NEXT] = ['factor=1&version=1', 'factor=100&version=1', 'factor=1&version=2'].map(machineOf);

function scripted(title: string, script: (operator: Operator) => Promise<void>): void {
  test(title, async () => {
    for (const url of [GOOD, BAD, NEXT]) await loadHostedMachine(url);
    await expectToPass(seedsFrom(1, effort(1, 8)), script, { shards: SHARDS, machine: GOOD });
  });
}

function call<Result>(host: Host, run: (node: Opened<Node, typeof forward>) => Promise<Result>) {
  return host.execute(() => run(host.node as never)).catch(() => 'failed' as const);
}

const shardOf = ({ node }: Host, shard: number) => (node as Node).status().shards[shard];

/** Ann, in shard 0, sends `n` to Bob, in shard 1, and he sends it to her. */
async function exchange(operator: Operator, host: Host, n: number): Promise<void> {
  const send = (from: string, to: string) =>
    call(host, (node) => node.propose(from, { type: 'forward', to, n }, { id: `${n}`, timeout: 2000 }));
  await operator.until(
    `${n} is sent`,
    async () => !(await Promise.all([send(ANN, BOB), send(BOB, ANN)])).includes('failed'),
  );
}

async function expectNotes(operator: Operator, host: Host, keys: string[], expected: number[]): Promise<void> {
  const isDrained = (shard: number): boolean => shardOf(host, shard).messages?.pending === 0;
  for (const key of keys) {
    const notes = async () => (await call(host, (node) => node.read(key, null, { timeout: 2000 }))) as number[];
    const hasAll = (found: number[]): boolean => Array.isArray(found) && found.length >= expected.length;
    await operator.until('the messages arrive', async () => hasAll(await notes()) && [0, 1].every(isDrained));
    assert.equal(await notes(), expected);
  }
}

/** Gives the wrong code to the node that leads shard 0, and waits until it leads again. */
async function spoilLeader(operator: Operator, hosts: Host[]): Promise<Host[]> {
  const bad = hosts.find(({ id }) => id === shardOf(hosts[0], 0).preferred) as Host;
  await deploy(operator, bad, BAD);
  await operator.until('it leads again', () => shardOf(bad, 0).role === 'leader');
  return [bad, hosts.find((host) => host !== bad) as Host];
}

scripted('messages arrive once and in order through kills, power cuts and a deployment', async (operator) => {
  const hosts = await startVoters(operator, 3);
  let n = 0;
  for (const [i, host] of [...hosts, ...hosts].entries()) {
    const other = hosts[(i + 1) % 3];
    await exchange(operator, other, ++n);
    host.kill(i % 2 === 0);
    await exchange(operator, other, ++n);
    await launch(operator, host, i < 3 ? GOOD : NEXT);
    await exchange(operator, other, ++n);
    await operator.ready([host]);
  }
  await exchange(operator, hosts[0], ++n);
  for (const host of hosts) host.kill(true);
  for (const host of hosts) await launch(operator, host);
  await expectNotes(operator, hosts[0], [ANN, BOB], seedsFrom(1, n));
  assert.is(hosts[0].node?.status().machine?.activeVersion, 2);
});

test('shards without a command or a version send and receive while a member stays down', async () => {
  const machine = machineOf('factor=1');
  await loadHostedMachine(machine);
  const script = async (operator: Operator): Promise<void> => {
    const hosts = await startVoters(operator, 3);
    for (const host of hosts) host.kill(false);
    for (const host of hosts.slice(1)) await launch(operator, host);
    await exchange(operator, hosts[1], 1);
    await expectNotes(operator, hosts[1], [ANN, BOB], [1]);
  };
  await expectToPass(seedsFrom(1, effort(1, 8)), script, { shards: SHARDS, machine });
});

scripted('messages arrive once and in order while five members become three', async (operator) => {
  const hosts = await startVoters(operator, 5);
  let [n, isChanged] = [0, false];
  const change = operator.change(hosts[4], { voters: hosts.slice(2), standbys: [] }).finally(() => (isChanged = true));
  while (!isChanged || n < 3) {
    await exchange(operator, hosts[4], ++n);
    await operator.around.world.sleep(20);
  }
  await change;
  await expectNotes(operator, hosts[4], [ANN, BOB], seedsFrom(1, n));
});

scripted('U9: a leader that has diverged cannot send into another shard', async (operator) => {
  const [bad, good] = await spoilLeader(operator, await startVoters(operator, 3));
  await call(bad, (node) => node.propose(ANN, { type: 'forward', to: BOB, n: 7 }, { timeout: 2000 }));
  await operator.until('the leader stops', () => shardOf(bad, 0).role === 'stopped');
  await expectNotes(operator, good, [BOB], [7]);
  assert.is(shardOf(bad, 1).error, undefined);
});

scripted("a follower relays if the leader's node cannot write to the target", async (operator) => {
  const [bad, good] = await spoilLeader(operator, await startVoters(operator, 3));
  await call(good, (node) => node.propose(BOB, { type: 'scale', n: 1 }, { timeout: 2000 }));
  await operator.until('its replica of the target stops', () => shardOf(bad, 1).role === 'stopped');
  await call(good, (node) => node.propose(ANN, { type: 'forward', to: BOB, n: 0 }, { timeout: 2000 }));
  await expectNotes(operator, good, [BOB], [0]);
  assert.is(shardOf(bad, 0).role, 'leader');
});

scripted('on an idle cluster, a message waits for no heartbeat', async (operator) => {
  const [host] = await startVoters(operator, 3);
  const timed = async (run: () => Promise<unknown>): Promise<number> => {
    await operator.around.world.sleep(3000);
    const start = performance.now();
    await run();
    return performance.now() - start;
  };
  await exchange(operator, host, 1);
  // The simulated delays are random, so a single command can be much faster than usual.
  const scale = () => call(host, (node) => node.propose(BOB, { type: 'scale', n: 1 }));
  const proposeMs = ((await timed(scale)) + (await timed(scale)) + (await timed(scale))) / 3;
  const deliveryMs = await timed(async () => {
    await call(host, (node) => node.propose(ANN, { type: 'forward', to: BOB, n: 2 }));
    while (((await call(host, (node) => node.read(BOB, null, { consistency: 'stale' }))) as number[]).length < 2)
      await operator.around.world.sleep(0.2);
  });
  assert.ok(deliveryMs <= 5 * proposeMs, `${deliveryMs} ms of virtual time, and ${proposeMs} ms for one command`);
});

test.run();
