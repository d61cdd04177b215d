/** What a store reads, writes and frees under a pager. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { hashKey } from '../../../../src/machine/kv/block.ts';
import { markOf } from '../../../../src/machine/kv/marks.ts';
import { SEQUENCE, WindowMemory } from '../../../../src/machine/kv/read-window.ts';
import { Caller } from '../../../../src/machine/paging/attempts.ts';
import { LOADED_AT_VIEW } from '../../../../src/machine/paging/cold-leaves.ts';
import type { PagingLimits } from '../../../../src/machine/paging/pager.ts';
import { ScratchFailure } from '../../../../src/machine/paging/run-file.ts';
import { readRange } from '../../../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeRange, item } from '../../../../src/wire/kv/encode.ts';
import { RANGE_COUNT } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { SharedKv, WindowReader } from '../../../support/shared-kv.ts';
import { TestPager } from '../../../support/test-pager.ts';
import { bytes, text } from '../../../support/upgraded-kv.ts';

const test = suite('machine/paging/pager');
const NOTHING = new Uint8Array(0);
const keyOf = (n: number): string => `k${`${n}`.padStart(5, '0')}`;

/** A store whose records are all cold. Each value begins with its key. */
class ColdKv extends SharedKv {
  readonly pager: TestPager;

  constructor(count: number, limits: Partial<PagingLimits> = {}, valueBytes = 0) {
    super();
    this.pager = new TestPager({ runBytes: 4096, ...limits });
    this.machine.usePager(this.pager);
    for (let n = 0; n < count; n++) this.put(keyOf(n), keyOf(n).padEnd(valueBytes));
    this.pager.drain();
  }

  get store() {
    return this.machine.records.store;
  }

  get coldCount(): number {
    return this.store.keys.cold?.count ?? 0;
  }

  put(key: string, value: string, ttlMs = 0): void {
    this.slot(() => this.calls.apply(kv.put(key, value, ttlMs)));
  }

  get(key: string): string {
    return text(kv.decodeReply(this.calls.query(kv.get(key))).value).trim();
  }

  list(flags = 0): ReturnType<typeof readRange> {
    return readRange(this.calls.query(encodeRange(NOTHING, NOTHING, 0, flags)));
  }

  /** Returns the reads and the writes of the file during `action`. */
  accesses(action: () => unknown): number[] {
    const { reads, writes } = this.pager.scratch;
    action();
    return [this.pager.scratch.reads - reads, this.pager.scratch.writes - writes];
  }

  expectAll(count: number): void {
    for (let n = 0; n < count; n++) assert.is(this.get(keyOf(n)), keyOf(n));
  }
}

test('W40: a lookup loads one record with one read, and a new or absent key needs none', () => {
  const cold = new ColdKv(1000);
  assert.equal([cold.coldCount, cold.store.blockBytes < 8192], [1000, true]);
  assert.equal(
    cold.accesses(() => [cold.get('k00100x'), cold.put('k00200x', 'new')]),
    [0, 0],
  );
  assert.equal(
    cold.accesses(() => assert.is(cold.get(keyOf(500)), keyOf(500))),
    [1, 0],
  );
  assert.equal([cold.coldCount, cold.list(RANGE_COUNT).count], [999, 1001]);
  cold.put(keyOf(201), 'changed');
  cold.pager.drain();
  assert.equal([cold.coldCount, cold.get('k00200x'), cold.get(keyOf(201))], [1001, 'new', 'changed']);
  cold.put(keyOf(201), keyOf(201));
  cold.expectAll(1000);
});

test('two keys with the same mark keep their own values', () => {
  const seen = new Map<number, string>();
  const markOfKey = (key: string): number => markOf(hashKey(new Int32Array(bytes(key).buffer), 0, 8));
  let key = '00000000';
  for (let n = 1; !seen.has(markOfKey(key)); key = `${n++}`.padStart(8, '0')) seen.set(markOfKey(key), key);
  const pair = [seen.get(markOfKey(key)) as string, key];
  const cold = new ColdKv(0);
  for (const one of pair) cold.put(one, one);
  for (const one of [...pair, ...pair]) {
    cold.pager.drain();
    assert.is(cold.get(one), one);
  }
});

test('values with an expiry stay in memory', () => {
  const cold = new ColdKv(3);
  cold.put(keyOf(1), 'soon gone', 5);
  cold.pager.drain();
  assert.is(cold.coldCount, 2);
  assert.equal(
    cold.accesses(() => cold.machine.elapse(10)),
    [0, 0],
  );
  assert.is(cold.list().count, 2);
});

test('commands never write the file, and records leave only between calls', () => {
  const cold = new ColdKv(300);
  const [, writes] = cold.accesses(() => {
    for (let n = 0; n < 900; n++) cold.put(`${keyOf(n % 300)}/${n}`, 'splits a leaf');
  });
  assert.is(writes, 0);
  cold.pager.call.begin(new Caller());
  assert.throws(() => cold.pager.settle(), /during a call/);
});

test('a listing and a snapshot load nothing, until a range is popular, and a change of a range loads it', () => {
  const cold = new ColdKv(200);
  for (let n = 0; n < LOADED_AT_VIEW; n++) Array.from(cold.machine.snapshot());
  assert.equal([cold.list().entries.length, cold.coldCount], [200, 200]);
  cold.slot(() => cold.calls.apply(encodeAtomic([], [item.clear(bytes(keyOf(10)), bytes(keyOf(190)))])));
  cold.pager.drain();
  assert.equal([cold.list().count, cold.get(keyOf(10)), cold.coldCount], [20, '', 20]);
  for (let n = 0; n < LOADED_AT_VIEW; n++) cold.list();
  assert.is(cold.coldCount, 0);
});

test('another thread leaves cold records to the worker, and notices each load and eviction', () => {
  const cold = new ColdKv(200);
  const reader = new WindowReader(cold.status);
  const read = (query: Uint8Array): Uint8Array | undefined => {
    // The first read asks for the store's buffers.
    reader.read(query);
    cold.machine.window?.serve();
    return reader.read(query);
  };
  const sequence = (): number => new WindowMemory(cold.status).words[SEQUENCE];
  const get = Uint8Array.from(kv.get(keyOf(7)));
  assert.equal([read(get), read(encodeRange(NOTHING, NOTHING))], [undefined, undefined]);
  assert.ok(read(kv.get('absent')));
  const before = sequence();
  cold.get(keyOf(7));
  assert.is(text(kv.decodeReply(read(get) as Uint8Array).value), keyOf(7));
  const loaded = sequence();
  cold.pager.drain();
  assert.ok(before < loaded && loaded < sequence() && sequence() % 2 === 0);
  assert.is(read(get), undefined);
});

for (const fault of ['read', 'damage'] as const)
  test(`after the fault "${fault}" no result may be shown, even if the call has caught it`, () => {
    const cold = new ColdKv(200);
    cold.pager.scratch.fault = fault;
    const isFailure = (error: unknown): boolean => error instanceof ScratchFailure;
    assert.throws(() => cold.get(keyOf(0)), isFailure);
    cold.pager.scratch.fault = undefined;
    assert.throws(() => cold.pager.check(), isFailure);
    assert.not(isFailure(new SynodError('ERR_SYNOD_DIRECTORY', 'another failure')));
  });

test('a failed write loses nothing, and is tried again', () => {
  const cold = new ColdKv(500);
  for (let n = 500; n < 1000; n++) cold.put(keyOf(n), keyOf(n));
  cold.pager.scratch.fault = 'write';
  cold.pager.drain();
  assert.equal([cold.pager.file.isFull, cold.coldCount <= 500], [true, true]);
  cold.expectAll(1000);
  cold.pager.scratch.fault = undefined;
  cold.pager.drain();
  assert.equal([cold.pager.file.isFull, cold.coldCount], [false, 1000]);
  cold.expectAll(1000);
});

test('records that were only read leave without a write, also on a full disk', () => {
  const roomy = new ColdKv(300);
  roomy.expectAll(300);
  assert.equal([roomy.accesses(() => roomy.pager.drain())[1], roomy.coldCount], [0, 300]);
  const diskBytes = 20 * 4096;
  const cold = new ColdKv(5000, { diskBytes });
  const { coldCount } = cold;
  assert.ok(coldCount > 0 && cold.pager.file.isFull && cold.pager.file.usedBytes <= diskBytes);
  cold.expectAll(5000);
  assert.is(cold.coldCount, 0);
  assert.equal([cold.accesses(() => cold.pager.drain())[1], cold.coldCount], [0, coldCount]);
});

test('the pages of evicted records return to the system, and the space of deleted ones to the file', () => {
  const cold = new ColdKv(0, { memoryBytes: 1 << 20, runBytes: 1 << 15 });
  for (let n = 0; n < 4000; n++) cold.put(keyOf(n), keyOf(n).padEnd(8000));
  const { heldBytes } = cold.store;
  cold.pager.drain();
  assert.ok(cold.store.heldBytes < heldBytes / 2, `${cold.store.heldBytes} of ${heldBytes} bytes are still held`);
  cold.expectAll(4000);
  cold.pager.drain();
  const { usedBytes } = cold.pager.file;
  for (let n = 0; n < 4000; n++) if (n % 4 > 0) cold.slot(() => cold.calls.apply(kv.delete(keyOf(n))));
  cold.pager.drain();
  assert.ok(cold.pager.file.usedBytes < usedBytes / 2);
  cold.machine.close();
  assert.is(cold.pager.file.usedBytes, 0);
});

test('overwrites reuse the space of the file', () => {
  const cold = new ColdKv(300, {}, 500);
  const { usedBytes } = cold.pager.file;
  cold.pager.scratch.sizeMax = 1.3 * usedBytes;
  for (let round = 0; round < 5; round++) {
    for (let n = 0; n < 300; n++) cold.put(keyOf(n), keyOf(n).padEnd(500));
    cold.pager.drain();
    assert.equal([cold.coldCount, cold.pager.file.isFull], [300, false]);
  }
});

test.run();
