/** What a node derives from its members' handshakes. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { machineConflict } from '../../../../src/api/machine-identity.ts';
import { typedProtocol } from '../../../../src/api/typed-protocol.ts';
import { validateOptions } from '../../../../src/config/index.ts';
import { prepareMachine } from '../../../../src/coordinator/rollout/machine-deployment.ts';
import { MachineRollout } from '../../../../src/coordinator/rollout/machine-rollout.ts';
import { MachineExchange, ownMachine } from '../../../../src/transport/connection/machine-block.ts';
import { codeOf } from '../../../support/code-of.ts';
import { MachineModules } from '../../../support/machine-modules.ts';

const test = suite('coordinator/rollout/machine-rollout');

async function rolloutOf(settings = {}) {
  const deployment = await prepareMachine({ ...validateOptions({ durability: 'memory' }), ...settings }, true);
  deployment.record();
  const others = [1, 3];
  const ignore = (): void => {};
  const rollout = new MachineRollout(deployment, {
    ...{
      shards: 1,
      localIds: [2],
      others: () => others,
      departing: () => [],
      standbys: () => [],
      epoch: () => 1,
      workers: () => [],
    },
    ...{ isEmpty: () => false, send: ignore },
    ...{ stop: ignore, announce: ignore, warn: ignore, reportDivergence: ignore },
  });
  rollout.update();
  return { rollout, others, deployment, setup: deployment.setup, announced: deployment.announced };
}

test('a peer of release 0.4 is refused while it may still replicate with release 0.3', async () => {
  const { announced } = await rolloutOf({ bootstrap: true });
  const judge = (fields: object) => {
    const exchange = new MachineExchange(ownMachine(announced, () => {}));
    const block = JSON.stringify({ ...announced, kvVersion: undefined, ...fields }).padEnd(640);
    const stream = new PassThrough();
    stream.write(block);
    assert.ok(exchange.readAfter({ step: 2, refusal: undefined, machineFlags: 2 }, stream));
    return exchange.judge({ nodeId: 3 });
  };
  assert.match(judge({}) ?? '', /node 3 .* finish the upgrade to 0.4 first/);
  for (const fields of [{ kvVersion: 4 }, { beganLatest: true }, { isNew: true }]) assert.is(judge(fields), undefined);
  assert.is(announced.kvVersion, 4, 'release 0.4 waits for this');
});

test('a node that skipped release 0.4 claims the latest kv version only once it has met a peer or is alone', async () => {
  for (const isAlone of [false, true]) {
    const directory = mkdtempSync(join(tmpdir(), 'synod-rollout-'));
    try {
      const path = join(directory, 'machine.json');
      writeFileSync(path, JSON.stringify({ kind: 'kv', version: 0 }));
      const settings = { directory, durability: 'sync', bootstrap: true };
      const { rollout, others, deployment, announced } = await rolloutOf(settings);
      const claims = () => [deployment.announced.kvVersion, JSON.parse(readFileSync(path, 'utf8')).kvVersion];
      assert.equal(claims(), [undefined, undefined]);
      assert.ok(announced.isNew, 'peers that are upgraded together accept each other');
      if (isAlone) others.length = 0;
      else rollout.onHandshake(1, announced);
      rollout.update();
      assert.equal(claims(), [4, 4]);
      assert.ok(rollout.lacksKvVersion(1), 'the peer is told once its link is up');
      assert.is((await rolloutOf(settings)).announced.kvVersion, 4);
    } finally {
      rmSync(directory, { recursive: true });
    }
  }
});

test('a command for an inactive version waits until the switch, its deadline, its abort or the close', async () => {
  using modules = new MachineModules();
  const machine = modules.define('version: 2, init: () => 0, requiredVersion: () => 2, apply() {}, query() {}');
  const command = typedProtocol({}).encodeCommand('key', 1);
  const [{ rollout }, { rollout: closing }] = [await rolloutOf({ machine }), await rolloutOf({ machine })];
  const held = rollout.hold(command, { timeout: 0 }, 1);
  assert.is(await codeOf(rollout.hold(command, undefined, 1) as Promise<void>), 'ERR_SYNOD_UPGRADING');
  assert.is(
    await codeOf(rollout.hold(command, { signal: AbortSignal.abort() }, 0) as Promise<void>),
    'ERR_SYNOD_ABORTED',
  );
  rollout.onActive(0, 2);
  await held;
  assert.is(rollout.hold(command, undefined, 1), undefined);
  const abandoned = closing.hold(command, undefined, 0) as Promise<void>;
  closing.close();
  assert.is(await codeOf(abandoned), 'ERR_SYNOD_CLOSED');
});

test('members agree if they have the same code and options, and a removed member does not count', async () => {
  const { rollout, others, setup, announced } = await rolloutOf();
  rollout.onHandshake(1, announced);
  rollout.onHandshake(3, { ...announced, optionsHash: 'other', sortedOptionsHash: 'other' });
  assert.not(setup.agreement.isAgreed);
  others.pop();
  rollout.update();
  assert.ok(setup.agreement.isAgreed);
});

test('peers conflict if their codecs differ, or their time zones while one of them is new', async () => {
  const { announced } = await rolloutOf();
  const conflict = (one: object, other: object) =>
    machineConflict({ ...announced, ...one }, { ...announced, ...other });
  assert.match(conflict({ codec: 'json' }, { codec: 'structured' }) ?? '', 'codec cannot change');
  assert.match(conflict({ timeZone: 'UTC' }, { timeZone: 'Asia/Tokyo', isZoneOpen: true }) ?? '', 'time zones');
  assert.is(conflict({ timeZone: 'UTC' }, { timeZone: 'Asia/Tokyo' }), undefined);
  assert.is(conflict({ codec: 'json', timeZone: 'UTC', isZoneOpen: true }, {}), undefined, 'a raw machine has neither');
});

test.run();
