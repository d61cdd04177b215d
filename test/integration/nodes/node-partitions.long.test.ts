/**
 * Tests three nodes under full, one-way and partial partitions, and with slow, lossy or reset links. Every history must
 * be linearizable.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../src/index.ts';
import { FaultStage } from '../../support/fault-stage.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/nodes/node-partitions');
const TIMEOUT = { timeout: 20_000 };

/** All tests share one cluster. */
let stage: FaultStage;
test.before(async () => {
  stage = await FaultStage.open();
});
test.after(() => stage.close());

test('a node that lost only its link to the leader still serves writes and linearizable reads', () =>
  stage.play(async () => {
    // Any other leader would soon hand over to the first voter.
    const at = 0;
    await until(async () => (await stage.leader()) === at);
    const cutOff = stage.cluster.node((at + 1) % 3);
    stage.mesh.between(at, (at + 1) % 3).block();
    for (const value of ['one', 'two']) {
      await cutOff.propose('far', kv.put('far', value), TIMEOUT);
      const { value: found } = kv.decodeReply(await cutOff.read('far', kv.get('far'), TIMEOUT));
      assert.is(new TextDecoder().decode(found), value);
    }
    assert.is(await stage.leader(), at, 'which still leads');
  }));

test('a leader cut off from both followers is replaced, and the history is linearizable', () =>
  stage.play(async (clients) => {
    stage.mesh.isolate(await stage.leader(), 3);
    await clients.progress(40);
  }));

test('the cluster survives a leader that can only send, and one that can only receive', () =>
  stage.play(async (clients) => {
    for (const isDeaf of [true, false]) {
      const at = await stage.leader();
      for (const other of [0, 1, 2].filter((index) => index !== at)) {
        if (isDeaf) stage.mesh.blockOneWay(other, at);
        else stage.mesh.blockOneWay(at, other);
      }
      await clients.progress(25);
      stage.mesh.heal();
      await clients.progress(25);
    }
  }));

test('writes continue if one link is cut and both ends reach the third node', () =>
  stage.play(async (clients) => {
    const at = await stage.leader();
    stage.mesh.between(at, (at + 1) % 3).block();
    await clients.progress(60);
    assert.ok((await stage.cluster.leaderOf(0, (at + 2) % 3)) >= 0);
  }));

test('nodes that are 80 ms apart serve linearizable reads under any leader', () =>
  stage.play(async () => {
    stage.mesh.set({ delayMs: 80 });
    await stage.cluster.node(0).propose('far', kv.put('far', 'x'), TIMEOUT);
    for (const node of [0, 1, 2]) {
      const { value } = kv.decodeReply(await stage.cluster.node(node).read('far', kv.get('far'), TIMEOUT));
      assert.is(new TextDecoder().decode(value), 'x');
    }
  }));

test('the cluster survives delays of 1 to 200 ms and packet loss', () =>
  stage.play(async (clients) => {
    for (const delayMs of [1, 20, 200]) {
      stage.mesh.set({ delayMs, jitterMs: delayMs, loss: 0.02 });
      await clients.progress(10);
      stage.mesh.heal();
      await clients.progress(10);
    }
  }));

test('the cluster survives repeated connection resets', () =>
  stage.play(async (clients) => {
    for (let round = 0; round < 5; round++) {
      for (const [one, other] of [
        [0, 1],
        [1, 2],
        [0, 2],
      ] as const)
        stage.mesh.between(one, other).reset();
      await clients.progress(10);
    }
  }));

test.run();
