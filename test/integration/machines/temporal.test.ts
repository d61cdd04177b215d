/** A program that uses Temporal values throughout. It also checks their types. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine, kv, refusal, type SynodError, structured } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';

const test = suite('integration: Temporal values');
const HOUR_MS = 3_600_000;

const bookings = defineMachine({
  state: 'store',
  codec: structured,
  apply(state, start: Temporal.ZonedDateTime, { setTimer }): Temporal.Instant {
    const taken = state.get<Temporal.ZonedDateTime>('start');
    if (taken !== undefined) throw refusal('TAKEN', 'The room is booked.', taken.toPlainDate());
    state.put('start', start);
    setTimer('begin', start, start.toPlainTime());
    return start.toInstant();
  },
  onTimer: (state, { value }) => state.put('begun', value),
  query: (state, _: null) => state.get<Temporal.PlainTime>('begun'),
  indexes: { byStart: { of: 'start', by: (start: Temporal.ZonedDateTime) => [start] } },
});

test('commands, replies, refusals, values, timers, indexes and expiry take them from the first call on', async () => {
  await using db = await openTestCluster({ machine: bookings, shards: 2, timeoutMs: 120_000 });
  const start = Temporal.Now.zonedDateTimeISO('Asia/Tokyo').add({ hours: 1 });
  const later = start.add({ nanoseconds: 1 });
  assert.ok((await db.propose('b', start)).equals(start.toInstant()));
  await db.propose('a', later);
  const refused = await db.propose('b', later).catch((error: SynodError) => error.machineData);
  assert.ok(start.toPlainDate().equals(refused as Temporal.PlainDate));

  const index = db.index('byStart');
  const [first, second] = await index.list([], { from: new Date(0) }).toArray();
  assert.equal([first.key, second.key, first.value.equals(start)], ['b', 'a', true]);
  assert.equal(
    (await index.list([], { after: first.cursor }).toArray()).map(({ key }) => key),
    ['a'],
  );
  assert.equal([await index.count([start]), await index.count([], { from: later.toInstant() })], [1, 1]);

  const store = kv(db);
  await store.put('put', '', { expiresAt: start });
  await store.update('update', () => '', { expiresAt: start.toInstant() });
  await store.put('kept', '', { expiresAt: start.add({ hours: 5 }) });
  assert.equal([await db.read('b', null), await store.count('')], [undefined, 3]);
  await db.advance(2 * HOUR_MS);
  assert.equal([(await db.read('b', null))?.equals(start.toPlainTime()), await store.count('')], [true, 1]);
});

test.run();
