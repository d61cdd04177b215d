/** A replica that threw, is disputed or was outvoted has one state, and a rollback of its code repairs it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { expectRefusals, hasStopped } from '../episodes/bad-deployment.ts';
import { deploy, expectSum, scripted, sum } from '../handlers/sum-scene.ts';
import { code, propose, shardAt, startVoters } from '../harness/scene.ts';

const test = suite('sim stopped replica');

const PLAIN = sum('kind=plain&factor=1&version=1');
const FAILING = sum('kind=plain&factor=1&version=1&fails');
const LARGE = sum('kind=plain&factor=1&version=1&large');
const LARGE_CHANGED = sum('kind=plain&factor=2&version=1&large');
const STORE = sum('kind=store&factor=1&version=1');
const STORE_CHANGED = sum('kind=store&factor=2&version=1');
const UNVERSIONED = sum('kind=store&factor=1');
const UNVERSIONED_CHANGED = sum('kind=store&factor=2');

test('a command that throws at one node has an unknown outcome, and a rollback applies it', () =>
  scripted([PLAIN, FAILING], async (operator) => {
    const hosts = await startVoters(operator, 3);
    const [bad, ...good] = hosts;
    await deploy(operator, bad, FAILING);
    assert.is(code(await propose(bad, 5)), 'ERR_SYNOD_OUTCOME_UNKNOWN');
    await expectSum(operator, good, 5);
    await expectRefusals(operator, bad);
    await deploy(operator, bad, PLAIN);
    await expectSum(operator, hosts, 5);
  }));

test('a rollback repairs a disputed replica', () =>
  scripted([STORE, STORE_CHANGED], async (operator) => {
    const [good, bad, absent] = await startVoters(operator, 3);
    await deploy(operator, bad, STORE_CHANGED);
    await absent.stop('close');
    await operator.ready([good, bad]);
    await propose(good, 5);
    await operator.until('the dispute is reported', () => shardAt(bad).error !== undefined);
    await deploy(operator, bad, STORE);
    await expectSum(operator, [good, bad], 5);
  }));

test('a large state that differs is found once its shard is idle', () =>
  scripted([LARGE, LARGE_CHANGED], async (operator) => {
    const [bad, good] = await startVoters(operator, 3);
    await propose(good, 5);
    await deploy(operator, bad, LARGE_CHANGED);
    await propose(good, 7);
    await operator.until('the changed node stops', () => hasStopped(bad));
    await expectSum(operator, [good], 12);
  }));

test('a new node does not replay commands that an unversioned machine applied before an edit', () =>
  scripted([UNVERSIONED, UNVERSIONED_CHANGED], async (operator) => {
    const [first] = await startVoters(operator, 1);
    await propose(first, 5);
    await deploy(operator, first, UNVERSIONED_CHANGED);
    operator.machine = UNVERSIONED_CHANGED;
    const added = await operator.offer();
    await operator.change(first, { voters: [first, added], standbys: [] });
    await expectSum(operator, [first, added], 5);
  }));

test.run();
