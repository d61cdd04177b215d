/** A bank of calls between keys, with subscriptions to its total. It meets the faults of the bank of transactions. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../../src/client/client.ts';
import { json, kv } from '../../../../src/index.ts';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Operator } from '../harness/operator.ts';
import { shardAt } from '../harness/scene.ts';
import { seedsFrom } from '../harness/simulate.ts';
import {
  awaitTransfers,
  type Fault,
  injectAll,
  leaveBehind,
  loadBank,
  overload,
  partition,
  powerCut,
  snapshotTransfer,
  startBank,
  versionSwitch,
} from './atomic-faults.ts';
import { ACCOUNTS } from './atomic-history.ts';
import { Tellers } from './atomic-tellers.ts';
import { Followers } from './call-bank-followers.ts';
import { callProcedures } from './call-bank-procedures.ts';

/** A node is cut off and keeps its subscriptions. No transfer follows, so only a snapshot brings them the change. */
const snapshotWhileSubscribed: Fault = (operator, tellers) => {
  const { world } = operator.around;
  const attempt = async (): Promise<boolean> => {
    const [absent, ...others] = operator.shuffled(operator.voters);
    const { installed } = shardAt(absent).snapshot;
    operator.network.isolated.add(absent.id);
    await awaitTransfers(operator);
    await tellers.pause();
    const missed = await leaveBehind(operator, others);
    operator.network.isolated.clear();
    await operator.until('the node has caught up', () => shardAt(absent).appliedWatermark > missed);
    // The status counts a snapshot a little after its slots.
    await world.sleep(200);
    if (shardAt(absent).snapshot.installed > installed) return true;
    // A node keeps its log for 500 ticks after it has sent a snapshot, and ticks barely pass in an idle shard.
    tellers.resume();
    await world.sleep(25_000);
    return false;
  };
  return operator.until('a snapshot is installed', attempt, 120_000);
};

/** Only gets make a follower hold a grant. Each must see what the calls of acknowledged transfers have written. */
async function holdGrants(operator: Operator, tellers: Tellers, isOver: () => boolean): Promise<void> {
  const { prng, around } = operator;
  for (; !isOver(); await around.world.sleep(100)) {
    const [host, at] = [prng.pick(operator.voters), prng.range(0, ACCOUNTS.length)];
    const { node } = host;
    if (node === undefined) continue;
    const least = tellers.acknowledged()[at];
    const get = async (): Promise<void> => {
      const entry = await kv<number>(node, { codec: json, machineValues: true }).get(`{${ACCOUNTS[at]}}changes`, {
        consistency: 'lease',
      });
      if ((entry?.value ?? 0) < least) around.world.fail(`a get at node ${host.id} misses a change of ${ACCOUNTS[at]}`);
      if (shardAt(host).readGrants?.isHeld) operator.tally('get with a grant');
    };
    host.execute(get).catch(() => operator.tally('failed get'));
  }
}

const FAULTS = [partition, powerCut, snapshotWhileSubscribed, versionSwitch];

async function play(operator: Operator): Promise<void> {
  operator.around.hasEndpoints = true;
  const hosts = await startBank(operator);
  await using client = openClient({ url: hosts.map(({ url }) => url), timeoutMs: 3000 });
  const tellers = new Tellers(operator, callProcedures(operator));
  const followers = new Followers(operator, tellers, client);
  let isOver = false;
  const gets = operator.around.settings.readGrants && holdGrants(operator, tellers, () => isOver);
  await followers.expectCurrent();
  const faults = effort(FAULTS, [...FAULTS, partition, powerCut, snapshotTransfer, overload, versionSwitch]);
  await injectAll(operator, tellers, faults, () => followers.expectCurrent());
  isOver = true;
  await gets;
  await followers.close();
  await tellers.close(hosts);
}

const OUTCOMES = [
  ...['applied command', 'applied catching command', 'applied transaction', 'refused command', 'refused transaction'],
  ...['caught refusal', 'caught decoy', 'unknown', 'repeated', 'get with a grant', 'subscription during a build'],
  ...['linearizable read', 'lease read', 'session read', 'stale read'],
];

const test = suite('sim nodes: call bank');

test('calls stay atomic, queries see one moment, and subscriptions stay current through every fault', async () => {
  const settings = await loadBank('../machines/call-bank-machine.js');
  const results = await expectToPass(seedsFrom(1, effort(1, 6)), play, { ...settings, readGrants: true });
  if (effort(false, true)) await expectToPass(seedsFrom(7, 6), play, settings);
  for (const outcome of OUTCOMES)
    assert.ok(
      results.some(({ counts }) => counts[outcome] > 0),
      `no call was counted as '${outcome}'`,
    );
});

test.run();
