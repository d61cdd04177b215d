/** Under fake timers that replace `Date` by a subclass, a machine on the test's thread meets only the real class. */
import { PassThrough } from 'node:stream';
import { isDeepStrictEqual } from 'node:util';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine, structured } from '../../../src/index.ts';
import { openTestCluster, simulate } from '../../../src/testing/index.ts';

const test = suite('testing/fake-dates');
const logger = { debug() {}, info() {}, warn() {}, error() {} };
const RealDate = Date;

class FakeDate extends RealDate {
  /** Some fakes derive their time from the real class. */
  static override now = (): number => Math.min(5, RealDate.now());
}

test.before.each(() => void Reflect.set(globalThis, 'Date', FakeDate));
test.after.each(() => void Reflect.set(globalThis, 'Date', RealDate));

const isReal = (date: Date): boolean => Object.getPrototypeOf(date) === RealDate.prototype;

const diary = defineMachine({
  version: 1,
  codec: structured,
  init: () => [new Date(0)],
  apply: (state, at: Date) => state.push(at, new Date()),
  query: (state) => [state.length, state.every(isReal)],
});

test('a command equals its stored copy, and the test keeps its own class and clock', async () => {
  const machine = defineMachine({
    state: 'store',
    codec: structured,
    apply(state, at: Date) {
      state.put('at', at);
      return isDeepStrictEqual(at, state.get('at'));
    },
    query: (state) => [state.get('at'), Date.now()],
  });
  await using cluster = await openTestCluster({ machine });
  assert.is(await cluster.propose('ann', new Date(1)), true);
  assert.ok(isDeepStrictEqual(await cluster.read('ann', null), [new Date(1), 5]));
  assert.equal([Date, RealDate.prototype.constructor], [FakeDate, RealDate]);
});

test('the dates of a plain state survive a snapshot and a restart', async () => {
  await using cluster = await openTestCluster({ machine: diary, logger });
  await cluster.propose('ann', new Date(1));
  await cluster.backup(new PassThrough().resume());
  await cluster.terminateWorker(0, 0);
  await cluster.propose('ann', new Date(2));
  assert.equal(await cluster.read('ann', null), [5, true]);
});

test('a simulation meets only real dates too', async () => {
  const invariant = (state: Date[]): boolean => state.every(isReal);
  assert.is((await simulate(diary, { seeds: 2, command: () => new Date(1), invariant })).rejected, 0);
});

test('the commands of a burst share their replacements of the globals', async () => {
  Reflect.set(globalThis, 'Date', RealDate);
  const classes = new Set<unknown>();
  const machine = defineMachine({ state: 'store', apply: () => void classes.add(Date), query() {} });
  await using cluster = await openTestCluster({ machine });
  await Promise.all(Array.from({ length: 500 }, () => cluster.propose('ann', null)));
  assert.ok(classes.size < 500, `${classes.size} replacements`);
  assert.is(Date, RealDate);
});

test.run();
