/** The upgrade command that precedes a thread's first kv call while a member runs 0.13. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Receiver } from '../../../../src/api/calls.ts';
import { SynodError } from '../../../../src/base/errors.ts';
import { StoreUpgrades, type UpgradePorts } from '../../../../src/coordinator/calls/store-upgrades.ts';
import { encodeHistory, encodeRange, isUpgrade } from '../../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';

const test = suite('coordinator/calls/store-upgrades');
const PUT = kv.put('a', 'x');

function upgradesOf(ports: Partial<UpgradePorts> = {}) {
  const sent: { shard: number; command: Uint8Array; to: Receiver<number> }[] = [];
  const send: UpgradePorts['send'] = (shard, command, to) => void sent.push({ shard, command, to });
  const upgrades = new StoreUpgrades({ shards: 3, isKvAlone: true, hasLatestStore: () => false, send, ...ports });
  return { upgrades, sent, shards: () => sent.map(({ shard }) => shard) };
}

test('each shard gets one upgrade, unless it raises its store by itself', () => {
  const { upgrades, sent, shards } = upgradesOf({ hasLatestStore: (shard) => shard === 1 });
  for (const shard of [0, 1, 2, 0, 1, 2]) upgrades.precede(shard, PUT, true);
  assert.equal(shards(), [0, 2]);
  assert.ok(sent.every(({ command }) => isUpgrade(command)));
});

test('of the queries, only those with which a watch can begin need the upgrade', () => {
  const { upgrades, shards } = upgradesOf();
  upgrades.precede(0, kv.get('a'), false);
  upgrades.precede(1, encodeHistory(0), false);
  upgrades.precede(2, encodeRange(new Uint8Array(), new Uint8Array()), false);
  assert.equal(shards(), [1, 2]);
});

test('beside a machine, only a marked command needs the upgrade, which is marked too', () => {
  const { upgrades, sent, shards } = upgradesOf({ isKvAlone: false });
  upgrades.precede(0, PUT, true);
  upgrades.precede(1, Uint8Array.of(...sidecarPrefix(), ...PUT), true);
  assert.equal([shards(), sent[0].command.slice(0, 16)], [[1], sidecarPrefix()]);
});

test('an upgrade that has failed, or has found no lane, is sent again', () => {
  const { upgrades, sent, shards } = upgradesOf();
  upgrades.precede(0, PUT, true);
  sent[0].to.fail(0, new SynodError('ERR_SYNOD_TIMEOUT', 'no leader'));
  for (let i = 0; i < 2; i++) upgrades.precede(0, PUT, true);
  assert.equal(shards(), [0, 0]);
  let attempts = 0;
  const full = upgradesOf({
    send() {
      if (++attempts === 1) throw new SynodError('ERR_SYNOD_FULL', 'no lane');
    },
  });
  for (let i = 0; i < 3; i++) full.upgrades.precede(0, PUT, true);
  assert.is(attempts, 2);
});

test.run();
