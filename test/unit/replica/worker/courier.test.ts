/** How many messages a channel has in flight, and when they are read. The test plays the consensus and the target. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Relay } from '../../../../src/coordinator/relay.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { Courier } from '../../../../src/replica/worker/courier.ts';
import type { Parcel } from '../../../../src/replica/worker/protocol.ts';
import { ANN, BOB, MessageShard } from '../../../support/message-shards.ts';

const test = suite('replica/worker/courier');

const MACHINE = defineMachine({
  state: 'store',
  apply(state, count: number, { send }) {
    for (let i = 0; i < count; i++) send(BOB, 0);
    state.put('calls', (state.get('calls') ?? 0) + 1);
  },
  query: (state) => state.get('calls') ?? 0,
});

function scene(messageUs: number) {
  const [source, target] = [0, 1].map((shard) => new MessageShard(MACHINE, shard).withLatestRules());
  source.propose(ANN, 1000);
  const parcels: Parcel[] = [];
  const courier = new Courier({
    driver: {
      ...{ applier: source.applier, groupId: 0, beginReadRound: () => 0 },
      replica: { isLeader: true, state: { configuration: { isMember: true } } },
      confirmation: { request: () => {}, isConfirmed: true },
    } as unknown as GroupDriver,
    ...{ source: source.messages, status: undefined as never, payloadBytesMax: 1 << 20 },
    post: (message) => message.kind === 'parcels' && parcels.push(...message.parcels),
  });
  const send = async (shard: number, command: Uint8Array) => [source, target][shard].apply(command)[0];
  const relay = new Relay({ send, messageUs: () => messageUs, warn: () => {} });
  /** Carries one parcel, and returns the number of messages that have arrived so far. */
  async function carry(): Promise<unknown> {
    while (courier.work() > 0);
    await new Promise<void>((resolve) => {
      if (parcels.length === 0) resolve();
      relay.carry(
        {
          post: (message) =>
            resolve(
              message.kind === 'relayed' ? courier.onRelayed(1, false, message.receipts[0].messagesMax) : undefined,
            ),
        },
        parcels.splice(0),
      );
    });
    return target.read(BOB);
  }
  return { source, courier, parcels, carry };
}

test('after a small first parcel, each holds half a second of work', async () => {
  const [costly, cheap] = [scene(5000), scene(0)];
  assert.equal([await costly.carry(), await costly.carry(), await costly.carry()], [64, 164, 264]);
  assert.equal([await cheap.carry(), await cheap.carry()], [64, 1000]);
});

test('no message is read from a paused slot, and they leave as soon as it is complete', async () => {
  const { source, carry } = scene(0);
  source.applier.phase = 'paused';
  const before = carry();
  source.applier.phase = 'complete';
  assert.equal([await before, await carry()], [0, 64]);
});

test('a replica that is its own quorum hands a parcel over in the iteration that reads it', () => {
  const { courier, parcels } = scene(0);
  courier.work();
  assert.is(parcels.length, 1);
});

test.run();
