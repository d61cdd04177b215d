/** What a node derives from its members' handshakes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateOptions } from '../../../src/config/index.ts';
import { prepareMachine } from '../../../src/engine/machine-deployment.ts';
import { MachineRollout } from '../../../src/engine/machine-rollout.ts';
import { encodeUpgrade } from '../../../src/machine/kv/protocol/encode.ts';

const test = suite('engine/machine-rollout');

async function rolloutOf(routesByTag: boolean) {
  const deployment = await prepareMachine(validateOptions({ durability: 'memory' }), true);
  const others = [1, 3];
  const ignore = (): void => {};
  const rollout = new MachineRollout(deployment, {
    ...{ shards: 1, localIds: [2], others: () => others, routesByTag: () => routesByTag, workers: () => [] },
    ...{ isEmpty: () => false, isClosing: () => false },
    ...{ send: ignore, stop: ignore, announce: ignore, warn: ignore, reportDivergence: ignore },
  });
  const refusal = (version: number) => rollout.refusalOf(encodeUpgrade(version))?.message ?? '';
  return { rollout, others, refusal, setup: deployment.setup, announced: deployment.announced };
}

test('callers and leaders allow a kv version once every member has announced it', async () => {
  const { rollout, refusal, setup } = await rolloutOf(false);
  assert.is(rollout.refusalOf(Uint8Array.of(1)), undefined);
  assert.is(rollout.refusalOf(encodeUpgrade(2))?.code, 'ERR_SYNOD_UPGRADING');
  rollout.onHandshake(1, 3, undefined);
  for (const [level, version] of [
    [0, 1],
    [2, 2],
    [3, 3],
    [2, 2],
  ]) {
    rollout.onHandshake(3, level, undefined);
    assert.is(setup.agreement.kvVersion, version);
    for (const wanted of [2, 3]) assert.is(/node 3 /.test(refusal(wanted)), wanted > version);
  }
});

test('a cluster that routes by hash tag has no member of the first release', async () => {
  const { refusal } = await rolloutOf(true);
  assert.is(refusal(2), '');
  assert.match(refusal(3), /node 1, 3 /);
});

test('members agree if they have the same code and options, and a removed member does not count', async () => {
  const { rollout, others, setup, announced } = await rolloutOf(true);
  rollout.onHandshake(1, 3, announced);
  rollout.onHandshake(3, 3, { ...announced, optionsHash: 'other' });
  assert.not(setup.agreement.isAgreed);
  others.pop();
  rollout.update();
  assert.ok(setup.agreement.isAgreed);
});

test.run();
