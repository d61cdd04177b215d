/** Memory, disk space and waits stay bounded, whatever the calls read and delete. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import type { PagingLimits } from '../../../../src/machine/paging/pager.ts';
import { Applier } from '../../../../src/replica/apply/applier.ts';
import { QueryCaller } from '../../../../src/replica/apply/paged-calls.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { TimeSlice } from '../../../../src/replica/apply/time-slice.ts';
import { encodeRange, encodeUpgrade } from '../../../../src/wire/kv/encode.ts';
import { RANGE_KEYS } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { encodeUsageQuery, type Scanned } from '../../../../src/wire/kv/usage-protocol.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { TestPager } from '../../../support/test-pager.ts';

const test = suite('machine/paging/budget');
/** A value of this size has a run of its own. */
const LARGE = 4000;
const MEMORY_BYTES = 200_000;
const keyOf = (n: number): string => `k${`${n}`.padStart(5, '0')}`;

/** One shard of a worker, whose disk takes a millisecond for each access. */
class Shard {
  readonly machine = new KvMachine();
  readonly calls = new MachineCalls(this.machine);
  readonly pager: TestPager;
  readonly slice: TimeSlice;
  readonly applier: Applier;
  readonly caller = new QueryCaller();

  constructor(limits: Partial<PagingLimits>, count: number, sizeOf = (_n: number): number => LARGE) {
    this.pager = new TestPager({ memoryBytes: MEMORY_BYTES, runBytes: 4096, waitMs: 20, ...limits });
    this.pager.scratch.latencyMs = () => 1;
    this.slice = new TimeSlice({ ms: this.pager.scratch.ms, read: () => {} });
    this.applier = new Applier(this.machine, new SessionTable(), undefined, this.slice, this.pager);
    this.calls.apply(encodeUpgrade(4));
    for (let n = 0; n < count; n++) this.apply(kv.put(keyOf(n), 'x'.repeat(sizeOf(n))));
    this.pager.drain();
  }

  get blockBytes(): number {
    return this.machine.records.store.blockBytes;
  }

  /** Returns how long the command has waited for the pager. */
  apply(command: Uint8Array): number {
    const beganMs = this.pager.nowMs();
    while (!this.pager.keepUp());
    const waitedMs = this.pager.nowMs() - beganMs;
    this.calls.apply(command);
    return waitedMs;
  }

  /** Returns false if the query must be run again. */
  attempt(query: Uint8Array, caller = this.caller): boolean {
    const bytes = Uint8Array.of(...query, ...new Uint8Array(-query.length & 7));
    this.applier.queries.run(bytes, new Int32Array(bytes.buffer), 0, query.length, 1 << 20, caller);
    return !this.applier.queries.isInterrupted;
  }

  endIteration(): void {
    this.pager.tick();
    this.pager.settle();
    this.slice.reset();
  }
}

test('queries load no faster than records leave', () => {
  const shard = new Shard({}, 500);
  let peakBytes = 0;
  for (let n = 0; n < 500; shard.endIteration()) {
    shard.slice.begin();
    do n += Number(shard.attempt(kv.get(keyOf((37 * n) % 500))));
    while (n < 500 && !shard.slice.charge());
    peakBytes = Math.max(peakBytes, shard.blockBytes);
  }
  assert.ok(peakBytes < 1.2 * MEMORY_BYTES, `${peakBytes}`);
});

test('wide queries that do not fit together take turns', () => {
  const [queries, width] = [6, 200];
  const shard = new Shard({}, queries * width);
  let left = Array.from({ length: queries }, (_, n) => {
    const [from, to] = [n, n + 1].map((part) => Buffer.from(keyOf(part * width)));
    return { query: encodeRange(from, to, 0, RANGE_KEYS), caller: new QueryCaller() };
  });
  let peakBytes = 0;
  for (let iterations = 0; left.length > 0; shard.endIteration()) {
    assert.ok(++iterations < 2000, 'the queries get no further');
    left = left.filter(({ query, caller }) => !shard.attempt(query, caller));
    peakBytes = Math.max(peakBytes, shard.blockBytes);
  }
  assert.ok(peakBytes < 2.5 * width * LARGE, `${peakBytes}`);
});

for (const waitMs of [0, 5])
  test(`a scan for the largest keys loads nothing, and ends each step after ${waitMs} ms`, () => {
    const shard = new Shard({ memoryBytes: 0, waitMs }, 100);
    let steps = 0;
    for (let from: string | null = ''; from !== null; steps++) {
      const beganMs = shard.pager.nowMs();
      assert.ok(steps < 100 && shard.attempt(encodeUsageQuery({ step: 'scan', from, limit: 1, form: {} } as never)));
      assert.ok(shard.pager.nowMs() - beganMs <= waitMs + 3);
      const { bytes, length } = shard.applier.queries;
      from = (JSON.parse(Buffer.from(bytes.subarray(0, length)).toString()) as Scanned).next;
    }
    assert.is(shard.machine.records.store.keys.cold?.count, 100);
  });

test('on a full disk, commands do not wait for a pass over all runs', () => {
  const shard = new Shard({ memoryBytes: 20_000 }, 3000, () => 300);
  shard.pager.scratch.fault = 'write';
  let longestMs = 0;
  for (let n = 0; n < 600; n++) {
    if (n % 200 === 0) shard.pager.retry();
    longestMs = Math.max(longestMs, shard.apply(kv.put(keyOf((37 * n) % 3000), 'y'.repeat(300))));
  }
  assert.ok(shard.pager.file.isFull && longestMs <= 20, `${longestMs}`);
});

test('deleted values give up their space, although small ones remain beside them', () => {
  const shard = new Shard({ memoryBytes: 0, runBytes: 1 << 15 }, 400, (n) => (n % 4 === 0 ? 16_000 : 50));
  const { usedBytes } = shard.pager.file;
  for (let n = 0; n < 400; n += 4) shard.calls.apply(kv.delete(keyOf(n)));
  shard.pager.drain();
  assert.ok(shard.pager.file.usedBytes < usedBytes / 4, `${shard.pager.file.usedBytes} of ${usedBytes}`);
});

test('deleting a quarter of the values makes room on a full disk', () => {
  const shard = new Shard({ memoryBytes: 0, runBytes: 1 << 15, diskBytes: 2 ** 21 }, 2100, () => 1000);
  assert.ok(shard.pager.file.isFull);
  for (let n = 0; n < 1800; n += 4) shard.calls.apply(kv.delete(keyOf(n)));
  shard.pager.drain();
  assert.equal([shard.pager.file.isFull, shard.machine.records.store.keys.cold?.count], [false, 1650]);
});

test.run();
