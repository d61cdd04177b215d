/** Renewals get a lane of their own while their shard's usual lane is congested. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { URGENT } from '../../../src/api/calls.ts';
import { LANES_PER_GROUP_MAX } from '../../../src/base/limits.ts';
import { openCluster } from '../../../src/index.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';

const test = suite('renewal lane');
const URGENTLY = { [URGENT]: true } as object;
const command = (key: string, bytes: number): Uint8Array =>
  encodeAtomic([], [item.put(Buffer.from(key), new Uint8Array(bytes))]);

async function open() {
  const cluster = await openCluster({ durability: 'memory', replicas: 1, shards: 1 });
  await cluster.propose('held', command('held', 1));
  let lanes = 0;
  const addLane = (): void => {
    cluster.lane('k');
    lanes += 1;
  };
  return {
    [Symbol.asyncDispose]: () => cluster.close(),
    addLane,
    renew: () => cluster.propose('held', command('held', 1), URGENTLY),
    /** The writes exceed the first window of bytes, but are too few to be published early, which would let it grow. */
    congest: () => Array.from({ length: 40 }, () => cluster.propose('k', command('k', 4000))),
    /** Opens all lanes that are left, and returns the number that the handle itself has. */
    useUpLanes(): number {
      assert.throws(() => {
        for (;;) addLane();
      }, /maximum of/);
      return LANES_PER_GROUP_MAX - lanes;
    },
  };
}

test('a renewal uses the usual lane below the capacity', async () => {
  await using kit = await open();
  await kit.renew();
  assert.is(kit.useUpLanes(), 1);
});

test('renewals share one further lane while the usual one is congested', async () => {
  await using kit = await open();
  await Promise.all([...kit.congest(), kit.renew(), kit.renew()]);
  assert.is(kit.useUpLanes(), 2);
});

test("a renewal leaves the shard's last lanes to the application", async () => {
  await using kit = await open();
  for (let n = 0; n < LANES_PER_GROUP_MAX / 2; n++) kit.addLane();
  await Promise.all([...kit.congest(), kit.renew()]);
  assert.is(kit.useUpLanes(), 1);
});

test.run();
