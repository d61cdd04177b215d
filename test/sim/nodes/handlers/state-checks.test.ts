/** A large plain state, which is rarely hashed, is compared before a backup, a closing snapshot and readiness. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { codeOf, hasStopped } from '../episodes/bad-deployment.ts';
import type { Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import { launch, propose, read, startVoters } from '../harness/scene.ts';
import { deploy, expectSum, scripted, sum } from './sum-scene.ts';

const test = suite('sim state checks');

const GOOD = sum('kind=plain&factor=1&version=1&large');
const UNVERSIONED = sum('kind=plain&factor=1&large');
const EDITED = sum('kind=plain&factor=2&large');
const CHANGED = sum('kind=plain&factor=2&version=1&large');

/** Returns three nodes, of which the first has a wrong state that no comparison has found yet. */
async function forkQuietly(operator: Operator, changed = CHANGED): Promise<Host[]> {
  const hosts = await startVoters(operator, 3);
  await propose(hosts[1], 5);
  await deploy(operator, hosts[0], changed);
  await propose(hosts[1], 7);
  assert.is(await read(hosts[0]), 19);
  return hosts;
}

test('a node with a wrong state gives no backup, and the others do', () =>
  scripted([GOOD, CHANGED], async (operator) => {
    const [bad, good] = await forkQuietly(operator);
    assert.is(await codeOf(bad, (node) => node.backup(bad.paths.backup)), 'ERR_SYNOD_NONDETERMINISTIC');
    assert.is(await codeOf(good, (node) => node.backup(good.paths.backup)), 'answered');
  }));

test('without a version too, such a node gives no backup and stops, and the others serve', () =>
  scripted([UNVERSIONED, EDITED], async (operator) => {
    const [bad, ...good] = await forkQuietly(operator, EDITED);
    assert.is(await codeOf(bad, (node) => node.backup(bad.paths.backup)), 'ERR_SYNOD_NONDETERMINISTIC');
    assert.ok(hasStopped(bad));
    await expectSum(operator, good, 12);
  }));

test('closing does not save a wrong state, so a prompt rollback repairs the node', () =>
  scripted([GOOD, CHANGED], async (operator) => {
    const hosts = await forkQuietly(operator);
    await deploy(operator, hosts[0], GOOD);
    await expectSum(operator, hosts, 12);
  }));

test('a node that restarts with a wrong state never becomes ready', () =>
  scripted([GOOD, CHANGED], async (operator) => {
    const [bad] = await forkQuietly(operator);
    await bad.stop('kill');
    await launch(operator, bad);
    assert.is(await codeOf(bad, (node) => node.ready(30_000)), 'ERR_SYNOD_NONDETERMINISTIC');
    assert.ok(hasStopped(bad));
  }));

test('a node that finds its peers late is not confirmed by the state that it had before it stopped', () =>
  scripted([UNVERSIONED, CHANGED], async (operator) => {
    const { network, around } = operator;
    const [busy, , late] = await startVoters(operator, 3);
    await propose(busy, 5);
    await around.world.sleep(500);
    await late.stop('close');
    await propose(busy, 7);
    network.latencyMs = 100;
    await launch(operator, late, CHANGED);
    assert.is(await codeOf(late, (node) => node.ready(30_000)), 'ERR_SYNOD_NONDETERMINISTIC');
  }));

test('a restarted node becomes ready while commands keep arriving', () =>
  scripted([GOOD], async (operator) => {
    const [restarted, busy] = await startVoters(operator, 3);
    await propose(busy, 1);
    await restarted.stop('close');
    await launch(operator, restarted);
    let outcome: string | undefined;
    void codeOf(restarted, (node) => node.ready(6000)).then((code) => (outcome = code));
    while (outcome === undefined) await Promise.all([propose(busy, 1), operator.around.world.sleep(50)]);
    assert.is(outcome, 'answered');
  }));

test.run();
