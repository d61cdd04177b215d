/** Tests sending snapshots: flow control, one part per iteration, and verification after a peer reports damage. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SNAPSHOT_BLOCK_BYTES } from '../../../../src/base/limits.ts';
import { FETCH_SLOTS_MAX } from '../../../../src/paxos/fetch-window.ts';
import { SNAPSHOT_FETCH } from '../../../../src/paxos/message.ts';
import { FETCH_DOUBTED, FETCH_FROM, FETCH_ON, SnapshotSender } from '../../../../src/replica/snapshot/sender.ts';
import { SnapshotThrottle } from '../../../../src/replica/snapshot/throttle.ts';
import { SNAPSHOT_FAILED, SNAPSHOT_PUBLISHED, SNAPSHOT_PUBLISHING } from '../../../../src/storage/snapshot/store.ts';
import { message, stateOf } from '../../../support/core.ts';
import { DriverKit } from '../../../support/driver-kit.ts';
import { portableBulk } from '../../../support/in-thread-cluster.ts';
import { MemorySnapshots } from '../../../support/memory-snapshots.ts';

const PART = SNAPSHOT_BLOCK_BYTES;
const PARTS = 50;
const SIZE = PARTS * PART + 100;

function make(bytesPerSecond = 0) {
  const kit = new DriverKit(0, 3);
  const medium = new MemorySnapshots();
  const image = Uint8Array.from({ length: SIZE }, (_, i) => i % 251);
  medium.shelf.set(5, image);
  const clockMs = new Float64Array(1);
  const damaged: number[] = [];
  const sender = new SnapshotSender({
    driver: kit.driver,
    store: medium,
    transport: kit.transport,
    bulk: portableBulk,
    turn: new SnapshotThrottle(clockMs, bytesPerSecond),
    onDamaged: () => void damaged.push(medium.list().length),
  });
  const fetch = (from: number, offset: number, wish = FETCH_FROM, slot = 5): void =>
    sender.onFetch(message(SNAPSHOT_FETCH, { from, slot, aux: offset, aux2: wish }));
  /** Runs the sender until it is idle, and returns the frames that it sent. */
  const drain = () => {
    while (sender.work() > 0);
    return kit.transport.take();
  };
  return { kit, medium, damaged, sender, fetch, drain, clockMs, image };
}

const test = suite('replica/snapshot/sender');

test('a request carries the snapshot, the offset and the amount, and uses the control stream', () => {
  const { kit, sender } = make();
  sender.sendFetch(2, 5, 1234, FETCH_DOUBTED);
  assert.equal(
    kit.transport.take().map(({ to, kind, slot, aux, bulk }) => [to, kind, slot, aux, bulk]),
    [[2, 'SNAPSHOT_FETCH', 5, 1234, false]],
  );
});

test('V5: the parts in flight are limited, one is sent per iteration, and each acknowledgement allows more', () => {
  const { kit, sender, fetch, drain } = make();
  fetch(1, 0);
  assert.is(sender.work(), 1);
  const first = [...kit.transport.take(), ...drain()];
  assert.is(first.length, FETCH_SLOTS_MAX);
  fetch(1, FETCH_SLOTS_MAX * PART, FETCH_ON);
  const rest = drain();
  assert.ok(rest.length > FETCH_SLOTS_MAX, 'as half a ring holds');
  fetch(1, (FETCH_SLOTS_MAX + rest.length) * PART, FETCH_ON);
  rest.push(...drain());
  const whole = Buffer.from([...first, ...rest].map(({ value }) => value).join(''), 'latin1');
  assert.is(whole.length, SIZE);
  assert.ok(whole.every((byte, i) => byte === i % 251));
  assert.ok(rest.every(({ bulk, kind }) => bulk && kind === 'SNAPSHOT_PART'));
});

test('a receiver that requests in time gets each part once, and lost parts are sent again', () => {
  const { fetch, drain } = make();
  fetch(1, 40 * PART);
  const more = drain().map(({ aux }) => aux);
  fetch(1, 44 * PART, FETCH_ON);
  more.push(...drain().map(({ aux }) => aux));
  assert.equal(
    more,
    Array.from({ length: 11 }, (_, n) => (40 + n) * PART),
  );
  fetch(1, 49 * PART, FETCH_FROM);
  assert.equal(
    drain().map(({ aux }) => aux),
    [49 * PART, 50 * PART],
  );
});

test('receivers are served in turn, even with different snapshots, and a replaced snapshot is served to its end', () => {
  const { medium, fetch, drain, image } = make();
  medium.shelf.set(7, image);
  fetch(1, 48 * PART);
  fetch(2, 48 * PART, FETCH_FROM, 7);
  medium.remove(5);
  assert.equal(
    drain().map(({ to, slot }) => [to, slot]),
    [
      [1, 5],
      [2, 7],
      [1, 5],
      [2, 7],
      [1, 5],
      [2, 7],
    ],
  );
});

test('a snapshot that is no longer requested is closed, and the log after it is kept until then', () => {
  const { kit, sender, fetch, drain, medium } = make();
  assert.is(sender.servedFrom, Number.MAX_SAFE_INTEGER);
  fetch(1, 0);
  drain();
  assert.is(sender.servedFrom, 5);
  medium.remove(5);
  for (let i = 0; i < 600; i++) kit.driver.onTick();
  sender.work();
  assert.is(sender.servedFrom, Number.MAX_SAFE_INTEGER);
  kit.transport.take();
  fetch(1, 0);
  assert.equal(drain(), []);
});

test('a request for a deleted snapshot is answered with an offer of the newest, if there is one', () => {
  const { kit, fetch, drain } = make();
  fetch(1, 0, FETCH_FROM, 4);
  assert.equal(drain(), []);
  stateOf(kit.driver.replica).snapshotWatermark = 5;
  fetch(1, 0, FETCH_FROM, 4);
  assert.equal(
    drain().map(({ to, kind, slot }) => [to, kind, slot]),
    [[1, 'SNAPSHOT_OFFER', 5]],
  );
});

test('a newest snapshot that is missing is withdrawn and replaced, not offered again', () => {
  const { kit, medium, fetch, drain, damaged } = make();
  stateOf(kit.driver.replica).snapshotWatermark = 5;
  medium.remove(5);
  fetch(1, 0);
  assert.equal([drain(), kit.driver.replica.state.snapshotWatermark, damaged], [[], 0, [0]]);
});

test('a suspect snapshot is verified in the background and not served meanwhile, and a damaged one is set aside', () => {
  const { kit, medium, fetch, drain, damaged } = make();
  stateOf(kit.driver.replica).snapshotWatermark = 5;
  medium.soundness = SNAPSHOT_PUBLISHING;
  fetch(1, 0, FETCH_DOUBTED);
  fetch(2, 0);
  assert.equal([drain(), medium.verified], [[], [5]]);
  medium.soundness = SNAPSHOT_PUBLISHED;
  drain();
  fetch(1, 0);
  assert.is(drain().length, FETCH_SLOTS_MAX);
  medium.soundness = SNAPSHOT_FAILED;
  fetch(1, 0, FETCH_DOUBTED);
  assert.equal(drain(), []);
  assert.equal([medium.list(), kit.driver.replica.state.snapshotWatermark, damaged], [[], 0, [0]]);
});

test('after a damaged snapshot the previous one is offered with its own size, but not one that is still unannounced', () => {
  const { kit, medium, fetch, drain, image } = make();
  const state = stateOf(kit.driver.replica);
  medium.shelf.set(3, image.subarray(0, 77));
  medium.shelf.set(9, image);
  state.snapshotWatermark = 5;
  state.snapshotBytes = SIZE;
  medium.soundness = SNAPSHOT_FAILED;
  fetch(1, 0, FETCH_DOUBTED);
  drain();
  assert.equal([medium.list(), state.snapshotWatermark, state.snapshotBytes], [[3, 9], 3, 77]);
});

test('a full ring only delays a part until there is space', () => {
  const { kit, fetch, drain } = make();
  kit.transport.full.add(1);
  fetch(1, 49 * PART);
  assert.equal(drain(), []);
  kit.transport.full.clear();
  assert.is(drain().length, 2);
});

test('sending stays within the rate limit', () => {
  const { fetch, drain, clockMs, sender } = make(2 ** 20);
  let parts = 0;
  const take = (): void => {
    fetch(1, 0);
    parts += drain().length;
  };
  for (let i = 0; i < 10; i++) take();
  assert.is(parts, 1, 'what was saved up');
  for (let ms = 0; ms <= 1000; ms += 10) {
    clockMs[0] = ms;
    take();
  }
  assert.ok(parts === 16 || parts === 17, `and a second of it: ${parts}`);
  assert.is(sender.sentBytes, parts * PART);
  sender.close();
});

test.run();
