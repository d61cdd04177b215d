/** Which entries a range holds: the types of bounds, Temporal's plain values, and parts that cannot be sorted. */
import { rejects } from 'node:assert';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { IndexedShards } from '../../support/indexed-shards.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the tests also pass parts that have no order
type Any = any;

const test = suite('machine-calls/index-ranges');
const NO_ORDER = { code: 'ERR_SYNOD_KEY', message: /cannot sort part 2 of any of these entries/ };

/** Each value is its own parts. `list` returns their positions in `values`, whose keys sort the other way. */
function indexOf(values: unknown[][], shards = 3) {
  const host = new IndexedShards({ all: { of: 'v', by: (parts) => parts } }, shards, structured);
  for (const [at, value] of values.entries()) host.put(`${99 - at}`, value);
  const index: Any = host.index('all');
  const list = async (parts: unknown[] = [], options = {}): Promise<number[]> =>
    (await index.list(parts, options).toArray()).map(({ key }: Any) => 99 - Number(key));
  return { host, index, list };
}

const MIXED = [null, false, true, -Infinity, 7, 2n ** 70n + 1n, Infinity, '', 'a'].map((part) => ['open', part]);

test('one bound selects only its own type', async () => {
  const { list, index } = indexOf(MIXED);
  for (const [bounds, expected] of [
    [{ to: 50 }, [3, 4]],
    [{ to: new Date(50) }, [3, 4]],
    [{ from: 7n }, [4, 5, 6]],
    [{ from: null, to: 'a' }, [7]],
    [{ from: '' }, [7, 8]],
    [{ from: false }, [1, 2]],
    [{ to: true }, [1]],
    [{ to: false }, []],
  ] as const) {
    assert.equal(await list(['open'], bounds), expected);
    assert.equal(await list(['open'], { ...bounds, reverse: true }), expected.toReversed());
    assert.is(await index.count(['open'], bounds), expected.length);
  }
});

test('no bound, two bounds and null select what they always have', async () => {
  const { list } = indexOf(MIXED);
  assert.equal(await list(['open'], { from: null, to: null }), [...MIXED.keys()]);
  assert.equal(await list(['open', null]), [0]);
  assert.equal(await list(['open'], { from: -Infinity, to: 50 }), [3, 4]);
  assert.equal(await list(['open'], { from: true, to: 'a' }), [2, 3, 4, 5, 6, 7]);
});

test('the cursor of another type does not widen a range', async () => {
  const { list, index } = indexOf(MIXED);
  const all = await index.list().toArray();
  assert.equal(await list(['open'], { to: 50, after: all[0].cursor }), [3, 4]);
  assert.equal(await list(['open'], { from: 7, after: all[8].cursor, reverse: true }), [6, 5, 4]);
});

const YEARS = ['-271820', '-010000', '-000010', '-000002', '0000', '0999', '2027', '9999', '+010000', '+275759'];
const DAYS = YEARS.flatMap((year) => [`${year}-03-05`, `${year}-11-01`]);
const TIMES = ['00:00', '09:00', '09:00:00.000000001', '09:00:00.25', '09:00:00.5', '10:00'];
const IN_ORDER = {
  PlainDate: [...DAYS.slice(0, 13), '2027-03-06[u-ca=hebrew]', ...DAYS.slice(13)],
  PlainDateTime: [`${DAYS[2]}T10:00`, ...TIMES.map((time) => `${DAYS[4]}T${time}`), `${DAYS[16]}T00:00`],
  PlainTime: TIMES,
  PlainYearMonth: DAYS.map((day) => day.slice(0, -3)),
  PlainMonthDay: ['02-29', '03-05', '11-01'],
};

for (const [name, texts] of Object.entries(IN_ORDER))
  test(`${name} sorts in the order of time, as a part and as a bound`, async () => {
    const values = texts.map((text) => [(Temporal as Any)[name].from(text)]);
    const { list } = indexOf([...values, [null]]);
    assert.equal(await list(), [values.length, ...values.keys()]);
    assert.equal(await list([], { to: values[2][0] }), [0, 1]);
    assert.equal(await list([], { from: values.at(-1)?.[0] }), [values.length - 1]);
    assert.equal(await list(values[1]), [1]);
  });

test('a plain date equals its ISO string, in any calendar and from any implementation', async () => {
  const day = Temporal.PlainDate.from('2027-03-05');
  const foreign = { [Symbol.toStringTag]: 'Temporal.PlainDate', toString: () => '2027-03-05' };
  const { list } = indexOf([[day], ['2027-03-05'], [day.withCalendar('hebrew')], [day.toPlainDateTime('12:00')]]);
  for (const part of [day, '2027-03-05', foreign]) assert.equal(await list([part]), [2, 1, 0]);
  assert.equal(await list([], { from: day, to: day.add({ days: 1 }) }), [2, 1, 0, 3]);
  await rejects(list([], { to: new Date() }), /If the parts are plain dates, pass one too/);
  await rejects(
    indexOf([[new Date(0)]]).list([], { to: day }),
    /has numbers as part 1, but got the plain date 2027-03-05/,
  );
});

for (const shards of [1, 3])
  test(`${shards} shards: a read fails if the part that orders it is sortable in no entry`, async () => {
    const hours = (count: number) => ['open', Temporal.Duration.from({ hours: count })];
    const { host, index, list } = indexOf([hours(1), ['open', null], ['paid', 5], ['paid', {}], ['paid', []]], shards);
    assert.equal(await list(['open']), [1, 0], 'one bad value disables nothing');
    host.put('90', hours(2));
    await rejects(list(['open']), NO_ORDER);
    await rejects(index.count(['open'], { to: 5 }), NO_ORDER);
    assert.equal(
      [await index.count(['open']), await list(['open', null]), await list(['paid'])],
      [3, [9, 1, 0], [4, 3, 2]],
    );
    host.put('91', ['open', 3]);
    assert.equal(await list(['open'], { to: 5 }), [8]);
    host.put('91', undefined);
    host.put('90', ['open', undefined]);
    assert.equal(await list(['open']), [9, 1, 0], 'a corrected value no longer counts');
  });

test('unsortable parts fail no read that is ordered by an earlier part, on any page', async () => {
  const { index, list } = indexOf([
    [1, {}],
    [1, {}],
    [1, {}],
    [2, 0],
  ]);
  const [, { cursor }] = await index.list().toArray();
  assert.equal(await list([], { from: 1, after: cursor, reverse: true }), [2]);
  assert.equal(await list([], { from: 1, to: 1 }), []);
});

test("a test cluster's read names the index, also if the value that is left out was not logged", () => {
  const host = new IndexedShards({ all: { of: 'v', by: ({ plan }) => [plan.dueAt] } }, 1);
  const [replica] = host.replicas;
  replica.indexes.checkReads();
  for (const value of [{ plan: { dueAt: {} } }, {}]) {
    host.put('draft', value);
    replica.build();
  }
  const range = { from: new Uint8Array(0), to: new Uint8Array(0) };
  assert.throws(() => replica.indexes.reader('all', range), /the index "all" leaves out a value/);
});

test.run();
