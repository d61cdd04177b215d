/** Getting a snapshot from a peer, part by part. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { crc32c } from '../../../../src/base/crc32c.ts';
import { ACCEPT, M_AUX, SNAPSHOT_OFFER, SNAPSHOT_PART, TRANSFER } from '../../../../src/paxos/message.ts';
import { IMAGE_HEAD_BYTES, type StoredMachine } from '../../../../src/replica/apply/machine-version.ts';
import { recoverRecord } from '../../../../src/replica/group/recovery.ts';
import { SnapshotReceiver } from '../../../../src/replica/snapshot/receiver.ts';
import {
  FETCH_DOUBTED,
  FETCH_FROM,
  FETCH_ON,
  OFFER_INSTEAD,
  SNAPSHOT_REPORT_PARTS,
} from '../../../../src/replica/snapshot/sender.ts';
import { SnapshotEncoder } from '../../../../src/storage/snapshot/format.ts';
import { KIND_FLOOR, KIND_MARK } from '../../../../src/storage/wal/format.ts';
import { message, stateOf } from '../../../support/core.ts';
import { batchOf, DriverKit, GROUP } from '../../../support/driver-kit.ts';
import { open, recover } from '../../../support/log-fixture.ts';
import { MemorySnapshots, type MemoryTarget } from '../../../support/memory-snapshots.ts';
import { snapshotImage } from '../../../support/snapshot-image.ts';

const NAME = { clusterId: 7, group: GROUP, watermark: 9 };

function make() {
  const kit = new DriverKit(0, 3);
  const medium = new MemorySnapshots();
  const asked: number[][] = [];
  const ask = (...question: number[]): void => void asked.push(question);
  let installs = 0;
  const onInstall = (): void => {
    installs += 1;
  };
  const { clusterId } = NAME;
  const receiver = new SnapshotReceiver({
    driver: kit.driver,
    store: medium,
    clusterId,
    crc: crc32c,
    sendFetch: ask,
    onInstall,
    onDamaged() {},
  });
  const bytes = snapshotImage(NAME);
  const offer = (from = 1, slot = 9, isInstead = 0): void =>
    receiver.onOffer(message(SNAPSHOT_OFFER, { from, slot, aux: bytes.length, aux2: isInstead }));
  const part = (at: number, length: number, from = 1): void =>
    receiver.onPart(message(SNAPSHOT_PART, { from, slot: 9, aux: at, aux2: bytes.length, length }), bytes, at);
  const tick = (count: number): void => {
    for (let n = 0; n < count; n++) {
      kit.driver.onTick();
      receiver.work();
    }
  };
  /** Delivers and publishes the whole snapshot, so that the next iteration installs it. */
  const arrive = (): void => {
    offer();
    part(0, bytes.length);
    medium.settle();
  };
  const restore = (): void => {
    while (receiver.isBusy) receiver.work();
  };
  return { kit, medium, receiver, asked, offer, part, tick, bytes, arrive, restore, installs: () => installs };
}

/** Returns a snapshot that holds only a head, which names `machine`. */
function imageOf(watermark: number, machine: StoredMachine): Uint8Array {
  const blocks: Uint8Array[] = [];
  const encoder = new SnapshotEncoder({ ...NAME, watermark }, crc32c, (block) => blocks.push(block.slice()));
  encoder.put(Buffer.concat([new Uint8Array(IMAGE_HEAD_BYTES), Buffer.from(JSON.stringify(machine))]), 0);
  encoder.end();
  return Buffer.concat(blocks);
}

/** Returns a receiver whose process runs version 1. `deliver` offers a snapshot, and returns true if it was fetched. */
function makeWithVersion1() {
  const { kit, medium, receiver } = make();
  Object.assign(kit.applier.version.code, { kind: 'user', version: 1 });
  const deliver = (from: number, slot: number, version: number, convertedTo = version): boolean => {
    const bytes = imageOf(slot, { kind: 'user', version, convertedTo });
    receiver.onOffer(message(SNAPSHOT_OFFER, { from, slot, aux: bytes.length }));
    if (!receiver.isBusy) return false;
    receiver.onPart(message(SNAPSHOT_PART, { from, slot, aux2: bytes.length, length: bytes.length }), bytes, 0);
    medium.settle();
    receiver.work();
    return true;
  };
  return { replica: kit.driver.replica, medium, deliver };
}

const test = suite('replica/snapshot/receiver');

test('V1: a useless offer is ignored, and a useful one is requested once from its start', () => {
  const { receiver, asked, offer } = make();
  offer(1, 0);
  assert.not(receiver.isBusy);
  offer();
  offer(2);
  assert.equal(asked, [[1, 9, 0, FETCH_FROM]]);
});

test('V2: parts are accepted in order and only from the chosen sender, and more are requested in time', () => {
  const { medium, asked, offer, part, receiver, tick } = make();
  offer();
  part(8, 8);
  part(0, 8, 2);
  assert.is(medium.targets[0]?.size, 0);
  const few = SNAPSHOT_REPORT_PARTS;
  for (let n = 0; n < few; n++) part(8 * n, 8);
  receiver.work();
  assert.equal(asked.at(-1), [1, 9, 8 * few, FETCH_ON], 'while others are under way');
  for (let n = few; n < 2 * few; n++) part(8 * n, 8);
  const [target] = medium.targets;
  (target as { mayAppend: boolean }).mayAppend = false;
  tick(30);
  assert.equal(asked.at(-1), [1, 9, 8 * few, FETCH_ON], 'not while the medium is behind');
});

test('the same offset is requested again after a timeout, and another offer is accepted after a long one', () => {
  const { asked, offer, part, tick, receiver, medium } = make();
  offer();
  tick(60);
  assert.is(asked.length, 1, 'the peer may be far');
  tick(5);
  assert.is(asked.length, 2);
  offer();
  part(0, 8);
  tick(95);
  assert.not(receiver.isSilent);
  offer(2, 10);
  assert.is(asked.at(-1)?.[1], 9);
  tick(10);
  assert.ok(receiver.isSilent);
  offer(2, 10);
  assert.equal(asked.at(-1), [2, 10, 0, FETCH_FROM]);
  assert.ok(medium.targets[0]?.isAbandoned);
});

test('the retry timeout adapts to a long round-trip time', () => {
  const { asked, offer, part, tick } = make();
  offer();
  tick(62);
  const first = asked.length;
  part(0, 8);
  tick(120);
  assert.is(asked.length, first, 'there and back is 62 ticks');
  tick(10);
  assert.equal([asked.length, asked.at(-1)], [first + 1, [1, 9, 8, FETCH_FROM]]);
});

test('running out of file descriptors after publishing delays the restore by a tick, and restarts it', () => {
  const { kit, medium, receiver, arrive, restore } = make();
  medium.shelf.set(3, new Uint8Array(1));
  arrive();
  const refused = (): never => {
    throw Object.assign(new Error('EMFILE: too many open files'), { code: 'EMFILE', errno: -24 });
  };
  const { open, remove } = medium;
  medium.remove = refused;
  receiver.work();
  assert.is(receiver.work(), 1);
  assert.is(receiver.work(), 0, 'not twice in a tick');
  medium.remove = remove;
  medium.open = refused;
  kit.driver.onTick();
  receiver.work();
  assert.equal([receiver.isRestoring, receiver.failed, receiver.failure], [true, 1, 'EMFILE: too many open files']);
  medium.open = open;
  kit.driver.onTick();
  restore();
  assert.equal([kit.driver.appliedWatermark, receiver.installed, medium.list()], [9, 1, [9]]);
});

test('an interrupted transfer resumes from the same peer, or from another that has the same snapshot', () => {
  for (const from of [1, 2]) {
    const { asked, offer, part, tick, receiver, bytes, medium, kit, restore } = make();
    offer();
    part(0, 16);
    tick(150);
    offer(from);
    assert.equal(asked.at(-1), [from, 9, 16, FETCH_FROM]);
    assert.is(receiver.resumed, 1);
    part(16, bytes.length - 16, from);
    medium.settle();
    restore();
    assert.is(kit.driver.appliedWatermark, 9);
  }
});

test('a peer with a newer snapshot is first asked for the partial one, and the newer is used if that is gone', () => {
  const { asked, offer, part, tick } = make();
  offer();
  part(0, 16);
  tick(150);
  offer(1, 10);
  assert.equal(asked.at(-1), [1, 9, 16, FETCH_FROM]);
  offer(1, 10, OFFER_INSTEAD);
  assert.equal(asked.at(-1), [1, 10, 0, FETCH_FROM]);
});

test('a transfer starts over if its sender has replaced the snapshot with one of another size', () => {
  const { asked, offer, part, bytes, receiver } = make();
  offer();
  part(0, 16);
  receiver.onOffer(message(SNAPSHOT_OFFER, { from: 1, slot: 9, aux: bytes.length + 8 }));
  assert.equal([asked.at(-1), receiver.progress], [[1, 9, 0, FETCH_FROM], { bytes: 0, size: bytes.length + 8 }]);
});

test('a snapshot that fails verification makes its sender check its own copy', () => {
  const { asked, offer, part, bytes, medium, receiver } = make();
  offer();
  part(0, bytes.length);
  medium.settle('damaged');
  receiver.work();
  assert.equal([receiver.failed, receiver.failure], [1, 'damaged']);
  offer();
  assert.equal(asked.at(-1), [1, 9, 0, FETCH_DOUBTED]);
});

test('a failed verification is reported as damage only if all parts came from one peer', () => {
  for (const from of [1, 2]) {
    const { offer, part, tick, bytes, medium, receiver, asked } = make();
    offer();
    part(0, 16);
    tick(150);
    offer(from);
    part(16, bytes.length - 16, from);
    medium.settle('The snapshot is damaged near byte 16.');
    receiver.work();
    assert.equal([receiver.isBusy, receiver.failed], [false, from === 1 ? 1 : 0]);
    offer(from);
    assert.equal(asked.at(-1), [from, 9, 0, FETCH_DOUBTED]);
  }
});

test('a snapshot is needed from its offer until it is restored', () => {
  const { receiver, arrive, restore } = make();
  assert.not(receiver.isNeeded);
  arrive();
  assert.ok(receiver.isNeeded);
  receiver.work();
  assert.equal([receiver.isRestoring, receiver.isNeeded], [true, true]);
  restore();
  assert.not(receiver.isNeeded);
});

test('a snapshot that does not fit is reported once, and is fetched only when there is space', () => {
  const { receiver, medium, offer, tick, asked, bytes } = make();
  let free = bytes.length - 1;
  Object.assign(medium, { freeBytes: () => free });
  for (let round = 0; round < 5; round++) {
    offer();
    tick(60);
  }
  assert.equal([asked, receiver.failed, receiver.lacksSpace], [[], 1, true]);
  free += 1;
  offer();
  assert.equal([asked.length, receiver.lacksSpace], [1, false]);
});

test('transfers that exceed a quota become ever rarer', () => {
  const { receiver, medium, offer, part, tick } = make();
  for (let round = 0; round < 300; round++) {
    offer();
    const target = medium.targets.at(-1) as MemoryTarget;
    target.append = () => assert.unreachable('EDQUOT: disk quota exceeded');
    part(0, 8);
    assert.ok(receiver.lacksSpace);
    tick(10);
  }
  assert.is(medium.targets.length, 5);
});

test('a disk error aborts only the transfer', () => {
  const { offer, part, medium, receiver } = make();
  medium.isFull = true;
  offer();
  assert.equal([receiver.isBusy, receiver.failure], [false, 'no space']);
  medium.isFull = false;
  offer();
  const [target] = medium.targets;
  (target as MemoryTarget).append = () => {
    throw new Error('no space');
  };
  part(0, 8);
  assert.equal([receiver.isBusy, receiver.failed, target?.isAbandoned], [false, 2, true]);
});

test('a transfer is abandoned if the log overtakes it', () => {
  const { kit, offer, part, receiver } = make();
  offer();
  part(0, 8);
  assert.equal(receiver.progress.bytes, 8);
  stateOf(kit.driver.replica).window.advance(9);
  receiver.work();
  assert.equal([receiver.isBusy, receiver.progress.size], [false, 0]);
});

test('a lagging replica that became leader during the transfer steps down', () => {
  const { kit, receiver, arrive, restore } = make();
  kit.lead();
  arrive();
  restore();
  assert.equal([receiver.installed, kit.driver.replica.isLeader, kit.driver.appliedWatermark], [1, false, 9]);
});

test('V3, V4, S16: a complete snapshot is published, restored and installed, and older ones are deleted', () => {
  const { kit, medium, receiver, offer, part, bytes, restore, installs } = make();
  medium.shelf.set(3, new Uint8Array(1));
  offer();
  part(0, bytes.length);
  assert.is(receiver.work(), 0, 'not installed before it is durable');
  assert.is(kit.driver.appliedWatermark, 0);
  medium.settle();
  restore();
  assert.equal([kit.driver.appliedWatermark, kit.driver.replica.commitWatermark], [9, 9]);
  assert.is(kit.driver.replica.state.truncationPoint, 9);
  assert.equal([medium.list(), receiver.installed, receiver.isBusy, installs()], [[9], 1, false, 1]);
});

test('V4: during a restore the replica votes and learns later slots, but does not apply, lead or request another snapshot', () => {
  const { kit, receiver, asked, offer, arrive } = make();
  arrive();
  const state = stateOf(kit.driver.replica);
  const questions = asked.length;
  receiver.work();
  assert.equal([receiver.isRestoring, state.hasState, state.commitWatermark, receiver.installed], [true, false, 9, 0]);
  kit.receive(ACCEPT, { from: 1, ballot: 5 * 2 ** 20 + 2, slot: 9 }, batchOf('next'));
  kit.flush();
  assert.equal(
    kit.transport.take().map(({ kind, slot }) => [kind, slot]),
    [['ACCEPTED', 9]],
  );
  state.window.advance(10);
  receiver.work();
  assert.equal([kit.driver.applyChosen(9), kit.driver.appliedWatermark], [0, 0]);
  offer(1, 12);
  assert.is(asked.length, questions);
  for (let tick = 0; tick < 400; tick++) kit.driver.onTick();
  kit.receive(TRANSFER, { from: 1, ballot: 6 * 2 ** 20 + 1 });
  assert.equal(kit.transport.take(), [], 'it stands for no leader');
  receiver.work();
  assert.equal([receiver.isBusy, state.hasState, kit.driver.appliedWatermark, receiver.installed], [false, true, 9, 1]);
  assert.equal([kit.driver.applyChosen(9), kit.driver.appliedWatermark], [1, 10]);
});

test('V3, V6: a snapshot that is damaged after publishing is never installed', () => {
  const { kit, receiver, medium, arrive, restore } = make();
  arrive();
  const bytes = medium.shelf.get(9) as Uint8Array;
  bytes[bytes.length - 80] = bytes[bytes.length - 80] ^ 1;
  restore();
  assert.match(receiver.failure, /at slot 9 is damaged/);
  assert.equal([kit.driver.appliedWatermark, kit.applier.phase === 'restoring', receiver.installed], [0, true, 0]);
  assert.throws(() => kit.applier.image(), /V6/);
});

test('S16: a marker records the start of the log before any record mentions the new watermark', () => {
  const { kit, medium, receiver, offer, part, bytes } = make();
  kit.receive(ACCEPT, { from: 1, ballot: 5 * 2 ** 20 + 2, slot: 8 }, batchOf('void'));
  offer();
  part(0, bytes.length);
  medium.settle();
  receiver.work();
  kit.receive(ACCEPT, { from: 1, ballot: 5 * 2 ** 20 + 2, slot: 9 }, batchOf('next'));
  kit.flush();
  const records = recover(kit.fixture.medium).records.map(({ kind, slot, commitWatermark }) => [
    kind,
    slot,
    commitWatermark,
  ]);
  const mark = records.findIndex(([kind, slot]) => kind === KIND_MARK && slot === 9);
  const speaking = records.findIndex(([kind, , commit]) => kind !== KIND_MARK && (commit ?? 0) >= 9);
  assert.ok(mark >= 0 && speaking > mark, JSON.stringify(records));
  const next = new DriverKit(0, 3, open(kit.fixture.medium));
  for (const record of next.fixture.records) if (record.kind !== KIND_FLOOR) recoverRecord(next.driver, record);
  assert.is(next.driver.replica.state.truncationPoint, 9, 'slot 8 is never served');
});

test('a snapshot that cannot be published is discarded', () => {
  const { kit, medium, receiver, offer, part, bytes } = make();
  offer();
  part(0, bytes.length);
  medium.settle('no space');
  receiver.work();
  assert.equal([receiver.isBusy, kit.driver.appliedWatermark, medium.targets[0]?.isAbandoned], [false, 0, true]);
});

test('a part that extends beyond the end of the snapshot is rejected', () => {
  const { medium, offer, bytes, receiver } = make();
  offer();
  const words = message(SNAPSHOT_PART, { from: 1, slot: 9, aux2: bytes.length, length: bytes.length + 8 });
  receiver.onPart(words, new Uint8Array(bytes.length + 8), 0);
  assert.is(medium.targets[0]?.size, 0);
});

test('a part that states a different snapshot size is rejected', () => {
  const { medium, offer, bytes, receiver } = make();
  offer();
  const words = message(SNAPSHOT_PART, { from: 1, slot: 9, aux2: bytes.length + 1, length: 8 });
  assert.is(words[M_AUX], 0);
  receiver.onPart(words, bytes, 0);
  assert.is(medium.targets[0]?.size, 0);
});

test('a header that is corrupted after verification is not used, and nothing is installed until an intact one arrives', () => {
  const { kit, medium, receiver, arrive, restore } = make();
  arrive();
  (medium.shelf.get(9) as Uint8Array)[20] ^= 1;
  restore();
  assert.equal([kit.driver.replica.commitWatermark, receiver.failed, medium.list()], [0, 1, []]);
  arrive();
  restore();
  assert.is(kit.driver.appliedWatermark, 9);
});

for (const loss of ['rot', 'EIO', 'ENOENT']) {
  test(`a snapshot that is lost by ${loss} after installation is not offered, and is fetched again`, () => {
    const { kit, medium, receiver, arrive, restore, bytes, tick } = make();
    const { state } = kit.driver.replica;
    const { open } = medium;
    arrive();
    receiver.work();
    if (loss === 'rot') (medium.shelf.get(9) as Uint8Array)[bytes.length >> 1] ^= 1;
    else
      medium.open = () => {
        throw Object.assign(new Error(loss), { code: loss, errno: -1 });
      };
    tick(5);
    assert.equal([state.lacksImage, state.snapshotWatermark, receiver.failed, medium.list()], [true, 0, 1, []]);
    medium.open = open;
    arrive();
    restore();
    assert.equal([state.hasState, state.snapshotWatermark, kit.driver.appliedWatermark], [true, 9, 9]);
  });
}

test('a snapshot of a version that the code lacks is discarded, and no later one is fetched', () => {
  const { replica, medium, deliver } = makeWithVersion1();
  assert.equal([deliver(1, 9, 2), deliver(2, 9, 2), deliver(1, 12, 2)], [true, false, false]);
  assert.equal([replica.commitWatermark, medium.list()], [0, []]);
});

test('a snapshot whose state was converted beyond the code is fetched only once, and other snapshots still are', () => {
  const { replica, medium, deliver } = makeWithVersion1();
  assert.equal([deliver(1, 9, 1, 2), deliver(1, 9, 1, 2), deliver(1, 12, 1, 2)], [true, false, true]);
  assert.equal([replica.commitWatermark, medium.list()], [0, []]);
  assert.ok(deliver(2, 12, 1));
  assert.equal([replica.commitWatermark, medium.list()], [12, [12]]);
});

test('no part is requested again while it may be waiting in the link', () => {
  const { kit, receiver, asked, offer } = make();
  const state = stateOf(kit.driver.replica);
  const requestsAfter = (ticks: number): number => {
    state.tick += ticks;
    receiver.work();
    return asked.length;
  };
  kit.driver.replica.inputs.setLink(1, 1, 300);
  offer();
  assert.equal([requestsAfter(300), receiver.isSilent, requestsAfter(64)], [1, false, 2]);
});

test.run();
