/** Three nodes that are cut apart, in two, one way, or between one pair; links that are slow, lossy or reset. Every history is linearizable. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../src/index.ts';
import { FaultStage } from '../support/fault-stage.ts';

const test = suite('integration/node-partitions');
const TIMEOUT = { timeout: 20_000 };

/** All cases play on one stage. */
let stage: FaultStage;
test.before(async () => {
  stage = await FaultStage.open();
});
test.after(() => stage.close());

test('a node that lost only its link to the leader takes writes and linearizable reads all the same', () =>
  stage.play(async () => {
    const at = await stage.leader();
    const cutOff = stage.cluster.node((at + 1) % 3);
    stage.mesh.between(at, (at + 1) % 3).block();
    for (const value of ['one', 'two']) {
      await cutOff.propose('far', kv.put('far', value), TIMEOUT);
      const { value: found } = kv.decodeReply(await cutOff.read('far', kv.get('far'), TIMEOUT));
      assert.is(new TextDecoder().decode(found), value);
    }
    assert.is(await stage.leader(), at, 'which still leads');
  }));

test('a leader cut off from both others is replaced, and the history holds', () =>
  stage.play(async (clients) => {
    stage.mesh.isolate(await stage.leader(), 3);
    await clients.progress(40);
  }));

test('a leader that is heard and hears nothing, then one that hears and is not heard', () =>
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

test('one link cut, both ends reach the third: writes go on', () =>
  stage.play(async (clients) => {
    const at = await stage.leader();
    stage.mesh.between(at, (at + 1) % 3).block();
    await clients.progress(60);
    assert.ok((await stage.cluster.leaderOf(0, (at + 2) % 3)) >= 0);
  }));

test('nodes that are 80 ms apart answer linearizable reads, whoever leads', () =>
  stage.play(async () => {
    stage.mesh.set({ delayMs: 80 });
    await stage.cluster.node(0).propose('far', kv.put('far', 'x'), TIMEOUT);
    for (const node of [0, 1, 2]) {
      const { value } = kv.decodeReply(await stage.cluster.node(node).read('far', kv.get('far'), TIMEOUT));
      assert.is(new TextDecoder().decode(value), 'x');
    }
  }));

test('delay of 1 to 200 ms and lost packets', () =>
  stage.play(async (clients) => {
    for (const delayMs of [1, 20, 200]) {
      stage.mesh.set({ delayMs, jitterMs: delayMs, loss: 0.02 });
      await clients.progress(10);
      stage.mesh.heal();
      await clients.progress(10);
    }
  }));

test('connections that are reset again and again', () =>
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
