/**
 * Rollbacks, `synod accept` and restores in the node simulator. These histories lose or fork acknowledged writes on
 * purpose, so the checked clients are off, and each script states what every node may answer for one key.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { kv } from '../../../src/client/store/open.ts';
import type { NodeOptions } from '../../../src/config/index.ts';
import type { Node } from '../../../src/engine/node.ts';
import { effort } from '../../support/effort.ts';
import { expectToPass } from './expect.ts';
import { DIRECTORY, type Host } from './host.ts';
import type { Operator } from './operator.ts';
import { type Script, seedsFrom } from './simulate.ts';

const test = suite('sim node forks');

function scripted(title: string, script: Script, settings?: NodeOptions): void {
  test(title, async () => {
    await expectToPass(seedsFrom(1, effort(1, 3)), script, { shards: 1, snapshotLogBytes: 0, ...settings });
  });
}

/** Returns the value of the key at `host`, or the code of the error. */
function read(host: Host, consistency: 'linearizable' | 'stale' = 'linearizable'): Promise<string> {
  const { node } = host;
  if (node === undefined) return Promise.resolve('down');
  return host
    .execute(() => kv(node).get('owner', { timeout: 1000, consistency }))
    .then(
      (entry) => entry?.value ?? 'nothing',
      ({ code }: SynodError) => code,
    );
}

function write(operator: Operator, host: Host, value: string): Promise<void> {
  return operator.until(`node ${host.id} takes ${value}`, () => {
    const { node } = host;
    return (
      node !== undefined &&
      host.execute(() => kv(node).put('owner', value, { timeout: 1000 })).then(Boolean, () => false)
    );
  });
}

async function expectValue(operator: Operator, hosts: readonly Host[], value: string): Promise<void> {
  for (const host of hosts) {
    await operator.until(`node ${host.id} answers`, async () => !/^(ERR_|down)/.test(await read(host)));
    assert.is(await read(host), value);
  }
}

async function takeSnapshot(operator: Operator, host: Host): Promise<void> {
  const node = host.node as Node;
  await host.execute(() => node.snapshot(0));
  await operator.until('a snapshot is taken', () => node.status().shards[0].snapshot.taken > 0);
}

const close = (...hosts: Host[]): Promise<unknown> => Promise.all(hosts.map((host) => host.stop('close')));

function start(...hosts: Host[]): void {
  for (const host of hosts) host.start();
}

/** Starts voters and standbys with the ids from 1 on, writes 'nobody', and closes all nodes. */
async function prepare(operator: Operator, voterCount: number, standbyCount = 0): Promise<Host[]> {
  const voters = await operator.bootstrap(seedsFrom(1, voterCount));
  const standbys: Host[] = [];
  for (const id of seedsFrom(voterCount + 1, standbyCount)) standbys.push(await operator.offer(id));
  if (standbyCount > 0) await operator.change(voters[0], { voters, standbys });
  await operator.ready();
  await write(operator, voters[0], 'nobody');
  const hosts = operator.members;
  await expectValue(operator, hosts, 'nobody');
  await close(...hosts);
  for (const host of hosts)
    Object.assign(host, { hasClient: false, commandLine: { members: seedsFrom(1, hosts.length) } });
  return hosts;
}

/** Nodes 1 and 2 acknowledge 'first'. Node 1 is rolled back unseen, and acknowledges 'second' with node 3. */
async function fork(operator: Operator, firstWrites: number, secondWrites: number): Promise<Host[]> {
  const [one, two, three] = await prepare(operator, 3);
  const volume = one.copy();
  start(one, two);
  for (let n = 0; n < firstWrites; n++) await write(operator, one, 'first');
  await expectValue(operator, [two], 'first');
  // Otherwise node 2 might recover the writes as mere votes, which a later leader replaces without a fork.
  await takeSnapshot(operator, two);
  await close(one, two);
  one.putBack(volume, true);
  start(one, three);
  for (let n = 0; n < secondWrites; n++) await write(operator, one, 'second');
  await expectValue(operator, [three], 'second');
  for (const host of [one, two, three]) host.isFaulty = true;
  return [one, two, three];
}

async function expectForked(operator: Operator, host: Host): Promise<void> {
  await operator.until(`node ${host.id} stops`, async () => {
    const answer = await read(host);
    assert.match(answer, /^(ERR_|down)/, `node ${host.id} answered ${answer}`);
    return answer === 'ERR_SYNOD_FORKED';
  });
  assert.is(await read(host, 'stale'), 'ERR_SYNOD_FORKED');
}

for (const [length, firstWrites, secondWrites] of [
  ['shorter', 3, 10],
  ['as long', 3, 3],
  ['longer', 12, 1],
] as const)
  scripted(`a witness that returns late with a log that is ${length} stops`, async (operator) => {
    const [, two] = await fork(operator, firstWrites, secondWrites);
    two.start();
    await expectForked(operator, two);
  });

scripted('a fork that no stamp reveals is found across snapshots, and the majority keeps serving', async (operator) => {
  const [one, two, three] = await fork(operator, 2, 6);
  // Node 2 forgets the stamps of its peers, so that only the logs show the fork.
  const path = `${DIRECTORY}/node.json`;
  await two.tool(() => writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), peers: {} })));
  for (const host of [one, three]) await takeSnapshot(operator, host);
  await close(one, three);
  start(one, three);
  await write(operator, one, 'second');
  for (const _run of [1, 2]) {
    two.start();
    await expectForked(operator, two);
    await write(operator, three, 'second');
    await close(two);
  }
  await operator.rejoin(two);
  await operator.ready();
  await expectValue(operator, [one, two, three], 'second');
});

test.run();
