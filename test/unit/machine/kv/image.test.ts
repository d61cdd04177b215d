/**
 * Tests large images of an upgraded machine, read in chunks while the state changes. The property tests cover small
 * images.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { OrderedIndex } from '../../../../src/machine/kv/ordered-index.ts';
import { item } from '../../../../src/wire/kv/encode.ts';
import { IMAGE_CHUNK_BYTES } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { runSteps } from '../../../support/run-steps.ts';
import { bytes, UpgradedKv } from '../../../support/upgraded-kv.ts';

const COUNT = 5000;
const name = (n: number): string => `key-${(n * 7919) % COUNT}`;
const contentOf = (n: number): Uint8Array => new Uint8Array(1 + ((n * 31) % 700)).fill(n);

const test = suite('machine/kv/image');

test('a slowly read image reflects the state at its start, and its copies are freed', () => {
  const store = new UpgradedKv();
  for (let n = 0; n < COUNT; n++) store.run([item.put(bytes(name(n)), contentOf(n), n % 3 === 0 ? 50 : 0)]);
  const whole = Buffer.concat(Array.from(store.machine.snapshot(), (chunk) => Buffer.from(chunk)));
  const image: Uint8Array[] = [];
  let turn = 0;
  let most = 0;
  for (const chunk of store.machine.snapshot()) {
    image.push(chunk.slice());
    assert.ok(chunk.length < IMAGE_CHUNK_BYTES + 2000);
    for (let i = 0; i < 200; i++) {
      const key = bytes(name(turn * 200 + i));
      store.run([[item.put(key, bytes('new')), item.delete(key), item.touch(key, 9)][i % 3] ?? item.get(key)], 10);
    }
    most = Math.max(most, store.machine.snapshotBytesKept());
    turn += 1;
  }
  assert.ok(most > 0);
  assert.is(store.machine.snapshotBytesKept(), 0);
  assert.is(Buffer.compare(Buffer.concat(image), whole), 0);
  const restored = new KvMachine();
  runSteps(restored.restore(image));
  const calls = new MachineCalls(restored);
  for (let n = 0; n < COUNT; n += 7) {
    const found = kv.decodeReply(calls.query(kv.get(name(n)), 40));
    assert.equal(found.value, contentOf(n));
    assert.is(found.revision, n + 1);
  }
  assert.is(kv.decodeReply(calls.query(kv.get(name(0)), 50)).status, 'notFound');
});

test('an abandoned or superseded view stops copying', () => {
  const store = new UpgradedKv();
  for (let n = 0; n < 1000; n++) store.run([item.put(bytes(name(n)), contentOf(n))]);
  const first = store.machine.snapshot()[Symbol.iterator]();
  first.next();
  const second = store.machine.snapshot()[Symbol.iterator]();
  second.next();
  first.return?.();
  store.run([item.delete(bytes(name(3)))]);
  assert.ok(store.machine.snapshotBytesKept() > 0);
  second.return?.();
  assert.is(store.machine.snapshotBytesKept(), 0);
});

test('changed keys are skipped once, not once per chunk', () => {
  const store = new UpgradedKv();
  const write = (): void => {
    for (let n = 0; n < COUNT; n++) store.run([item.put(bytes(name(n)), contentOf(n))]);
  };
  write();
  const image = store.machine.snapshot()[Symbol.iterator]();
  image.next();
  write();
  const { next } = OrderedIndex.prototype;
  let steps = 0;
  OrderedIndex.prototype.next = function () {
    steps += 1;
    next.call(this);
  };
  let chunks = 0;
  while (image.next().done !== true) chunks += 1;
  OrderedIndex.prototype.next = next;
  assert.ok(chunks > 20);
  assert.ok(steps <= COUNT + chunks, `${steps} steps`);
});

test.run();
