/** What a node derives from its members' handshakes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { machineConflict } from '../../../src/api/machine-identity.ts';
import { validateOptions } from '../../../src/config/index.ts';
import { prepareMachine } from '../../../src/engine/machine-deployment.ts';
import { MachineRollout } from '../../../src/engine/machine-rollout.ts';
import { encodeUpgrade } from '../../../src/machine/kv/protocol/encode.ts';
import { MachineExchange, ownMachine } from '../../../src/transport/connection/machine-block.ts';
import { MachineModules } from '../../support/machine-modules.ts';

const test = suite('engine/machine-rollout');

async function rolloutOf(settings = {}) {
  const deployment = await prepareMachine({ ...validateOptions({ durability: 'memory' }), ...settings }, true);
  deployment.record();
  const others = [1, 3];
  const ignore = (): void => {};
  const sent: [number, Uint8Array][] = [];
  const rollout = new MachineRollout(deployment, {
    ...{ shards: 1, localIds: [2], others: () => others, departing: () => [], epoch: () => 1, workers: () => [] },
    ...{ isEmpty: () => false, isClosing: () => false, send: (id, bytes) => sent.push([id, bytes]) },
    ...{ stop: ignore, announce: ignore, warn: ignore, reportDivergence: ignore },
  });
  rollout.update();
  const refusal = (version: number) => rollout.refusalOf(encodeUpgrade(version))?.message ?? '';
  return { rollout, others, refusal, sent, deployment, setup: deployment.setup, announced: deployment.announced };
}

test('kv version 3 is always allowed, and version 4 once every member has announced it', async () => {
  const { rollout, refusal, setup, announced } = await rolloutOf();
  assert.equal([setup.agreement.kvVersion, refusal(3)], [3, '']);
  assert.match(refusal(4), /node 1, 3 /);
  rollout.onHandshake(1, 4, announced);
  assert.is(rollout.kvVersion, 3, 'node 3 was never heard');
  rollout.onHandshake(3, 3, announced);
  assert.match(refusal(4), /node 3 /);
  rollout.onHandshake(3, 4, announced);
  assert.equal([setup.agreement.kvVersion, refusal(4)], [4, '']);
});

test('a new member knows the form of payloads only after a member that is not new, also across a restart', async () => {
  for (const fields of ['init: () => 0', "state: 'store'"]) {
    using modules = new MachineModules();
    const machine = modules.define(`${fields}, apply() {}, query() {}`);
    const settings = { machine, directory: modules.root, durability: 'auto' };
    const other = await rolloutOf(settings);
    const { rollout, deployment } = await rolloutOf(settings);
    rollout.onHandshake(1, 4, other.announced);
    assert.is(rollout.status.machine?.takesKeys, null);
    rollout.onHandshake(3, 3, { ...other.announced, isNew: undefined });
    assert.equal([rollout.status.machine?.takesKeys, deployment.announced.isNew], [false, undefined]);
  }
});

test('the agreed kv version survives a restart, and reaches peers by handshake and by message', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-rollout-'));
  try {
    const first = await rolloutOf({ directory, durability: 'auto' });
    for (const id of [1, 3]) first.rollout.onHandshake(id, 4, first.announced);
    const restarted = await rolloutOf({ directory, durability: 'auto' });
    const [greeted, told] = [await rolloutOf(), await rolloutOf()];
    greeted.rollout.onHandshake(1, 4, restarted.announced);
    assert.ok(told.rollout.onPeerMessage(1, first.sent[0][1]));
    assert.equal(
      [restarted, greeted, told].map(({ rollout }) => rollout.kvVersion),
      [4, 4, 4],
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
});

test('a majority of founders agrees on kv version 4 without the others, unless it has met an older member', async () => {
  const founder = (await rolloutOf({ bootstrap: true })).announced;
  const other = (await rolloutOf()).announced;
  const versionAfter = async (settings: object, ...heard: [number, number, typeof other][]) => {
    const { rollout } = await rolloutOf(settings);
    for (const handshake of heard) rollout.onHandshake(...handshake);
    return rollout.kvVersion;
  };
  assert.is(await versionAfter({ bootstrap: true }, [1, 4, founder]), 4);
  assert.is(await versionAfter({ bootstrap: true }, [1, 4, other]), 3);
  assert.is(await versionAfter({}, [1, 4, founder]), 3);
  assert.is(await versionAfter({ bootstrap: true, lostReplicas: 'rejoin' }, [1, 4, founder]), 3);
  assert.is(await versionAfter({ bootstrap: true }, [3, 3, other], [1, 4, founder]), 3);
});

test('a peer of the previous release is refused once kv version 4 is agreed', async () => {
  const { announced } = await rolloutOf();
  const judge = (kvVersion: number | undefined, level: number) =>
    new MachineExchange(ownMachine({ ...announced, kvVersion }, () => {})).judge({ nodeId: 3, level });
  assert.equal([judge(undefined, 3), judge(4, 4)], [undefined, undefined]);
  assert.match(judge(4, 3) ?? '', /node 3 runs Synod 0.3/);
});

test('members agree if they have the same code and options, and a removed member does not count', async () => {
  const { rollout, others, setup, announced } = await rolloutOf();
  rollout.onHandshake(1, 3, announced);
  rollout.onHandshake(3, 3, { ...announced, optionsHash: 'other', sortedOptionsHash: 'other' });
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
  assert.is(conflict({ codec: 'json', timeZone: 'UTC', isZoneOpen: true }, {}), undefined, 'release 0.3 sends neither');
});

test.run();
