/** The memory that a kv machine takes and reports. */
import { getHeapStatistics } from 'node:v8';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { buffersOf, KvHashTable } from '../../../../src/machine/kv/hash-table.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { loadNative } from '../../../../src/platform/addon/binding.ts';
import { freeDeadBuffers } from '../../../../src/platform/memory/gc-pressure.ts';
import { encodeUpgrade } from '../../../../src/wire/kv/encode.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { runSteps } from '../../../support/run-steps.ts';

const imageOf = (machine: KvMachine): Uint8Array[] => Array.from(machine.snapshot(), (chunk) => chunk.slice());

function open(version = 4): { machine: KvMachine; calls: MachineCalls } {
  const machine = new KvMachine();
  const calls = new MachineCalls(machine);
  if (version > 1) calls.apply(encodeUpgrade(version), 1);
  return { machine, calls };
}

/** Adds the keys with the numbers from `from` up to `to`, of which every other one has a TTL. */
function fill(store: KvHashTable, from: number, to: number): void {
  const key = new Int32Array(1);
  for (let n = from; n < to; n++) {
    key[0] = Math.imul(n, 0x9e3779b1);
    const hash = store.hash(key, 0, 4);
    store.setExpiry(store.insert(key, 0, 4, hash, 8), hash, (n % 2) * (1 + (n >> 8)));
  }
}

const test = suite('machine/kv: memory');

test('memory follows the live state when value sizes change, and the values stay intact', () => {
  const { machine, calls } = open();
  const shares = [1000, 100, 4000, 9000, 300, 20_000, 45_000, 600].map((size, round) => {
    const names = Array.from({ length: Math.floor(4e6 / (size + 40)) }, (_, i) => `${round}-${i}`);
    for (const [i, name] of names.entries())
      calls.apply(kv.put(name, new Uint8Array(size).fill(i), i % 2 === 0 ? 9 : 0), 1);
    for (let i = 0; i < names.length; i += 7)
      assert.is(Buffer.compare(calls.query(kv.get(names[i])).subarray(16), new Uint8Array(size).fill(i)), 0);
    const full = machine.memoryShare();
    for (const name of names) calls.apply(size > 5000 ? kv.put(name, 'shrunk', 9) : kv.delete(name), 1);
    return full;
  });
  assert.ok(shares[shares.length - 1] < 1.5 * shares[0], `${shares}`);
});

test('the bytes in use and the key count follow puts, restores, deletes and expiries', () => {
  for (const version of [1, 4]) {
    const { machine, calls } = open(version);
    const usage = () => [machine.storeKeys(), machine.memoryShare() * 2 ** 33, machine.storeBytes()];
    const empty = usage();
    for (let i = 0; i < 250; i++) calls.apply(kv.put(`key-${i}`, new Uint8Array(4000), i % 2 === 0 ? 50 : 0), 1);
    // Each entry has a block of 4 KiB, and takes 8 bytes in each of its indexes.
    const full = [250, 250 * 4096, empty[2] + 250 * 4096 + (250 + 125) * 8];
    assert.equal(usage(), full);
    runSteps(machine.restore(imageOf(machine)));
    assert.equal(usage(), full);
    for (let i = 1; i < 250; i += 2) calls.apply(kv.delete(`key-${i}`), 1);
    machine.elapse(100);
    assert.equal(usage(), empty);
  }
});

test('keys take no room on the heap, and `bytes` covers their buffers', () => {
  const store = new KvHashTable();
  const heapAfter = (from: number, to: number): number => {
    fill(store, from, to);
    freeDeadBuffers();
    return getHeapStatistics().used_heap_size;
  };
  const before = heapAfter(0, 100_000);
  const grown = heapAfter(100_000, 1_000_000) - before;
  assert.ok(grown < 500_000, `${grown} bytes`);
  const { blocks, nodes, slots } = store.parts;
  const used = 4 * (blocks.end + nodes.end + slots.table.length);
  assert.ok(Math.abs(used / store.bytes - 1) < 0.05, `${used} of ${store.bytes}`);
});

test('keys that come and go need no further memory', () => {
  const { machine, calls } = open();
  const churn = (from: number, to: number): number[] => {
    for (let n = from; n < to; n++) calls.apply(kv.put(`key-${n}`, 'v', n % 500 === 0 ? 1e9 : 3000), n);
    const { blocks, nodes, slots } = machine.records.store.parts;
    return [blocks.end + nodes.end, slots.table.length];
  };
  const [[words, slots], [laterWords, laterSlots]] = [churn(1, 50_000), churn(50_000, 200_000)];
  assert.ok(laterWords < 1.2 * words, `${words} and then ${laterWords}`);
  assert.is(laterSlots, slots);
});

const discards = loadNative('auto').binding !== undefined && process.platform === 'linux';
(discards ? test : test.skip)('a restore returns the old memory at once, unless a snapshot still reads it', () => {
  for (const isRead of [false, true]) {
    const { machine, calls } = open();
    for (let n = 0; n < 50; n++) calls.apply(kv.put(`key-${n}`, new Uint8Array(100_000).fill(1)), 1);
    const image = imageOf(machine);
    const large = buffersOf(machine.records.store.parts).filter(({ byteLength }) => byteLength >= 1 << 20);
    const reading = isRead ? machine.snapshot() : image;
    runSteps(machine.restore(image));
    assert.equal(
      large.map((words) => words.some(Boolean)),
      [isRead, isRead, isRead],
    );
    assert.ok(Buffer.concat([...reading]).equals(Buffer.concat(image)));
  }
});

test.run();
