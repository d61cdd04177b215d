/** A handle's index: wrong types, cursors and offsets. */
import { rejects, throws } from 'node:assert';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { bytes } from '../../../src/api/codecs/codecs.ts';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import type { Index } from '../../../src/api/typed-kinds.ts';
import { openIndex } from '../../../src/machine-calls/index-reader.ts';
import { times } from '../../support/indexed-replica.ts';
import { IndexedShards } from '../../support/indexed-shards.ts';

const test = suite('machine-calls/index-reader');
const INDEXES = { up: { of: 'v', by: (value: number) => [value] }, down: { of: 'v', by: (value: number) => [-value] } };
const valuesOf = async (listing: ReturnType<Index['list']>) => (await listing.toArray()).map(({ value }) => value);

function numbers(count: number, shards: number): IndexedShards {
  const host = new IndexedShards(INDEXES, shards);
  for (let n = 0; n < count; n++) host.put(`k${n}`, n);
  return host;
}

test('an entry is plain data, whatever the length and the characters of its key and name', async () => {
  const host = new IndexedShards({ all: { of: '*', by: (n: number) => ['}{', n] } }, 1);
  const texts = ['a', 'x'.repeat(16), 'y'.repeat(17), 'größe', '\ufeff🙂', 'z'.repeat(400)];
  const expected = texts.map((key, value) => ({ key, name: `${texts.at(-1 - value)}}`, value }));
  for (const { key, name, value } of expected) host.replicas[0].propose(key, [{ name, value }]);
  const entries = await host.index('all').list().toArray();
  assert.equal(
    entries,
    expected.map((entry, n) => ({ ...entry, cursor: entries[n].cursor })),
  );
  assert.equal(structuredClone(entries), entries);
  for (const [n, { cursor }] of entries.entries())
    assert.equal(await host.index('all').list([], { after: cursor }).toArray(), entries.slice(n + 1));
});

test('a value of bytes has memory of its own', async () => {
  const host = new IndexedShards({ all: { of: 'v' } }, 2, structured);
  for (const length of [3, 100]) host.put(`k${length}`, new Uint8Array(length).fill(length));
  const raw = openIndex(host, 'all', async () => ({ codec: bytes as never }));
  const values = [...(await valuesOf(host.index('all').list())), ...(await valuesOf(raw.list()))] as Uint8Array[];
  assert.is(values.length, 4);
  for (const value of values) assert.is(value.buffer.byteLength, value.length);
});

test('a wrong type is refused with both types and the remedy', async () => {
  const host = new IndexedShards({ text: INDEXES.up, dates: { of: 'v', by: (at) => [new Date(at)] } }, 3);
  for (const ms of [10, 30]) host.put(`k${ms}`, new Date(ms).toISOString());
  await rejects(host.index('text').count([], { from: new Date(20) }), {
    code: 'ERR_SYNOD_KEY',
    message: /^Invalid from: the index 'text' has strings as part 1, but got the date 1970.*new Date\(text\)/,
  });
  assert.is(await host.index('dates').count([], { from: new Date(20) }), 1);
  await rejects(host.index('dates').list(['10']).toArray(), /has numbers as part 1, but got the string '10'/);
  // The range is empty, because strings follow numbers.
  await rejects(host.index('dates').list([], { from: '1', to: 99 }).toArray(), /Invalid from/);
});

test('only the entries with the preceding parts decide the type of a part', async () => {
  for (const shards of [1, 3]) {
    const host = new IndexedShards({ all: { of: 'v', by: (parts) => parts } }, shards);
    const index = host.index('all');
    host.put('a', ['planned', 5]);
    host.put('b', ['inbox', 'title']);
    assert.is(await index.count(['planned'], { to: 100 }), 1);
    await rejects(index.count(['planned'], { to: '1' }), /has numbers as part 2.*null for a missing value/);
    await rejects(index.list(['inbox', 5]).toArray(), /has strings as part 2/);
    host.put('a', ['inbox', 'other']);
    assert.is(await index.count(['planned'], { to: 100 }), 0);
  }
});

test('a bigint beside a double belongs to neither its prefix nor its type of continuation', async () => {
  const host = new IndexedShards({ all: { of: 'v', by: (parts) => parts } }, 1, structured);
  const big = 2n ** 60n;
  const sorted = [
    [big - 1n, 9],
    [2 ** 60, 1],
    [big, 2],
    [big + 1n, 0],
    [big + 16n, 0],
  ];
  for (const [i, parts] of sorted.entries()) host.put(`k${9 - i}`, parts);
  assert.equal(await valuesOf(host.index('all').list()), sorted);
  assert.equal(await valuesOf(host.index('all').list([big])), sorted.slice(1, 3));
  await rejects(host.index('all').count([big + 1n, 'x']), /has numbers as part 2/);
});

test('a stored value of another type fails only the reads that have no sound entry, and the error leads to it', async () => {
  const host = new IndexedShards({ all: { of: 'v', by: (parts) => parts } }, 3);
  const index = host.index('all');
  host.put('ann', ['paid', 30]);
  host.put('bob', ['refunded', '12']);
  await rejects(
    index.count(['refunded'], { from: 10 }),
    /stored values are at fault, a list with only the earlier parts/,
  );
  assert.equal(await valuesOf(index.list(['refunded'])), [['refunded', '12']]);
  assert.is(await index.count(['paid'], { from: 10 }), 1);
  host.put('eve', ['refunded', 20]);
  assert.is(await index.count(['refunded'], { from: 10, to: 50 }), 1);
});

test('a cursor continues only its own index, and one without a head is accepted', async () => {
  const host = numbers(4, 3);
  const [, { cursor }] = await host.index('up').list().toArray();
  assert.is(cursor, 'gYgO8wS_8AAAAAAAAAB7azF9dg');
  throws(() => host.index('down').list([], { after: cursor }), {
    code: 'ERR_SYNOD_CONFIG',
    message: /^Invalid after: expected a cursor of the index 'down'/,
  });
  for (const after of [cursor, 'BL_wAAAAAAAAAHtrMX12']) {
    assert.equal(await valuesOf(host.index('up').list([], { after })), [2, 3]);
    assert.equal(await valuesOf(host.index('up').list([], { after, reverse: true })), [0]);
  }
  for (const after of [`g${cursor}`, `h${cursor.slice(1)}`, 'gQ'])
    throws(() => host.index('up').list([], { after }), /Invalid after/);
});

test('one shard skips an offset itself; with several, the caller does', async () => {
  for (const shards of [1, 3]) {
    const host = new IndexedShards({ up: { of: 'v', by: ([n]) => [n] } }, shards);
    for (let n = 0; n < 400; n++) host.put(`k${n}`, [n, 'x'.repeat(2000)]);
    const read = host.read.bind(host);
    let copied = 0;
    host.read = async (...query) => {
      const reply = await read(...query);
      copied += Math.floor(reply.length / 2000);
      return reply;
    };
    const list = async (options: object) =>
      (await valuesOf(host.index('up').list([], options))).map((value) => (value as number[])[0]);
    assert.equal(await list({ offset: 350, limit: 2 }), [350, 351]);
    assert.is(copied === 2, shards === 1);
    assert.equal(
      await list({ offset: 200 }),
      times(200, (n) => 200 + n),
    );
    assert.equal(await list({ offset: 5, limit: 2, from: 10, to: 20, reverse: true }), [14, 13]);
    for (const offset of [400, 2 ** 28, Number.MAX_SAFE_INTEGER]) assert.equal(await list({ offset, limit: 1 }), []);
  }
});

test('an invalid offset is refused', async () => {
  const index = numbers(1, 1).index('up');
  for (const offset of [-1, 1.5, '2', Infinity, Number.NaN])
    throws(() => index.list([], { offset: offset as number }), {
      code: 'ERR_SYNOD_CONFIG',
      message: /^Invalid offset/,
    });
  await rejects(index.count([], { offset: 1 } as never), /offset: unknown option/);
});

test.run();
