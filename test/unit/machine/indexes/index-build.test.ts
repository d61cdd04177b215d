/** The work and the memory of a build. The property of builds checks their entries. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeUtf8 } from '../../../../src/base/utf8.ts';
import { KeyScan } from '../../../../src/machine/indexes/key-scan.ts';
import { LeafTable } from '../../../../src/machine/indexes/leaf-table.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { KeyBuffer, KvPort } from '../../../../src/machine/kv-port.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { KV_VERSION_REQUIRED, RANGE_BYTES_MAX } from '../../../../src/wire/kv/layout.ts';
import { KV_REPLY_BYTES } from '../../../../src/wire/kv/single-key.ts';
import { IndexedReplica, times } from '../../../support/indexed-replica.ts';

const test = suite('the build of an index');

/** Scans values of these sizes. Returns the number of single lookups, and the bytes of all pages. */
function scan(sizes: number[]): { lookups: number; pageBytes: number } {
  const port = new KvPort(new KvMachine());
  const { reply } = port.buffers;
  const values = sizes.map((size, i) => Buffer.alloc(size, i));
  port.requireVersion(KV_VERSION_REQUIRED);
  for (const [i, value] of values.entries())
    port.call('apply', encodeAtomic([], [item.put(encodeUtf8(`{a}${1000 + i}`), value)]));
  const work = { lookups: 0, pageBytes: 0 };
  const [read, call] = [port.read.bind(port), port.call.bind(port)];
  port.read = (...args) => {
    work.lookups += 1;
    return read(...args);
  };
  port.call = (...args) => {
    call(...args);
    work.pageBytes += reply.length;
  };
  const keys = new KeyScan(port, [{ from: encodeUtf8('{'), to: encodeUtf8('|') }]);
  const key = new KeyBuffer(new Uint8Array(0));
  let taken = 0;
  while (keys.take(key))
    assert.ok(values[taken++].equals(reply.bytes.subarray(KV_REPLY_BYTES, KV_REPLY_BYTES + keys.read(key))));
  assert.is(taken, sizes.length);
  return work;
}

test('a page of the scan has its values if they fit in one reply, whatever came before it', () => {
  assert.is(scan(times(600, (i) => i % 400)).lookups, 0);
  assert.is(scan(times(900, (i) => (i === 300 ? RANGE_BYTES_MAX : 10))).lookups, 256);
  assert.is(scan([2 * RANGE_BYTES_MAX]).lookups, 1);
});

test('the pages of the scan copy only a bounded part of long values', () => {
  const { lookups, pageBytes } = scan(times(512, () => 4000));
  assert.is(lookups, 512);
  assert.ok(pageBytes < 3 * RANGE_BYTES_MAX, `${pageBytes} bytes`);
});

test('a table keeps the room for a load while keys are removed, and gives it back afterwards', () => {
  const table = new LeafTable();
  // The hash -1 belongs in the last cell, whose position shows the size of the table.
  const words = (): number => table.find(-1) + 2;
  for (const hash of [-1, ...times(20, (i) => i)]) table.defer(hash, 1, 1000);
  table.remove(table.find(0));
  assert.is(words(), 4096);
  table.endDeferring();
  table.remove(table.find(1));
  assert.is(words(), 2048);
});

test('writes that rewrite the scanned values as fast as they can add less than half to the memory of a build', () => {
  const replica = new IndexedReplica({ all: { of: 'v*', by: (value: number) => ['p'.repeat(900), value] } });
  const write = (first: number, count: number): unknown =>
    replica.propose(
      'a',
      times(count, (i) => ({ name: `v${1000 + ((first + i) % 2000)}`, value: first + i })),
    );
  write(0, 2000);
  replica.indexes.step();
  let peak = 0;
  for (let first = 2000; replica.indexes.isBusy; first += 20) {
    write(first, 20);
    peak = Math.max(peak, replica.indexes.all[0].entries.bytes);
  }
  const share = peak / replica.indexes.all[0].entries.bytes;
  assert.is(replica.count('all'), 2000);
  assert.ok(share > 1 && share < 1.5, `${share}`);
});

test.run();
