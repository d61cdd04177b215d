/** Downtime shortens the TTLs of ordinary keys, and from ONE_CLOCK_FROM on also delays and rate limits. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../../../src/base/prng.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { storedKey } from '../../../../src/server/resp/databases.ts';
import { recipeKeys } from '../../../../src/store/keyspace.ts';
import { readAtomic, readInspection } from '../../../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeUpgrade, type Item, item, leased } from '../../../../src/wire/kv/encode.ts';
import { EXPIRIES_MAX, KV_VERSION_LATEST, PARKED_DELAYED, PARKED_TAKEN } from '../../../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { KV_OK } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

const UNLIMITED = Number.POSITIVE_INFINITY;
const [CODE, MEMBER, VALUE] = ['code', 'member', 'value'].map(bytes);
const locks = recipeKeys('lock', 'report');
const LOCK = locks.encode('holder');

const copyOf = (image: Iterable<Uint8Array>): Uint8Array[] => Array.from(image, (chunk) => chunk.slice());

class Shard {
  readonly machine = new KvMachine();
  readonly #calls = new MachineCalls(this.machine);
  logTimeMs = 5000;
  wallMs = 1.8e12;

  constructor() {
    this.#calls.apply(encodeUpgrade(KV_VERSION_LATEST));
    this.machine.setCalendar(this.wallMs, this.logTimeMs, UNLIMITED);
  }

  apply(...operations: Item[]): Uint8Array {
    return this.#calls.apply(encodeAtomic([], operations), this.logTimeMs);
  }

  run(ms: number): void {
    this.logTimeMs += ms;
    this.wallMs += ms;
    this.machine.elapse(this.logTimeMs);
  }

  /** Logs a calendar that is `ms` ahead of the last one. */
  step(ms: number, downMsMax = UNLIMITED): void {
    this.wallMs += ms;
    Array.from(this.machine.setCalendar(this.wallMs, this.logTimeMs, downMsMax) ?? []);
  }

  remainingMs(key: Uint8Array): number | undefined {
    const [result] = readAtomic(this.#calls.query(encodeAtomic([], [item.inspect(key)]), this.logTimeMs)).results;
    return result.status === KV_OK ? readInspection(result).remainingMs : undefined;
  }

  reload(): void {
    Array.from(this.machine.restore(copyOf(this.machine.snapshot())));
  }
}

const test = suite('machine/kv downtime');

test('an outage counts against a key, less a second, and not against a lock or a lease', () => {
  const shard = new Shard();
  shard.apply(...[CODE, LOCK, leaseKey(7)].map((key) => item.put(key, VALUE, 60_000)));
  shard.apply(item.put(MEMBER, VALUE, leased(7)));
  const left = () => [CODE, LOCK, MEMBER].map((key) => shard.remainingMs(key));
  shard.step(21_000);
  assert.equal(left(), [40_000, 60_000, 60_000]);
  shard.step(7 * 86_400_000);
  assert.equal(left(), [undefined, 60_000, 60_000]);
});

test('an outage counts in every Redis database', () => {
  const shard = new Shard();
  const keys = [0, 1, 15].map((database) => storedKey(database, Buffer.from('code')));
  const rate = recipeKeys('rate', 'logins').encode('ann');
  shard.apply(...[...keys, rate].map((key) => item.put(key, VALUE, 60_000)));
  shard.step(21_000);
  assert.equal(
    [...keys, rate].map((key) => shard.remainingMs(key)),
    [40_000, 40_000, 40_000, 60_000],
  );
});

test('with one clock, an outage shortens the delays of jobs, and no claim, id, lock or lease', () => {
  const shard = new Shard();
  const jobs = recipeKeys('queue', 'later/');
  const waiting = Array.from({ length: EXPIRIES_MAX + 2 }, (_, at) => jobs.encode(`wait/${at}`));
  const delays = [jobs.encode('later/1'), ...waiting.map((key) => parkedKey(PARKED_DELAYED, key))];
  const claims = [parkedKey(PARKED_TAKEN, waiting[0]), jobs.encode('taken/1')];
  const others = [...claims, jobs.encode('id/later/'), LOCK, leaseKey(7)];
  const left = (keys: Uint8Array[]) => [...new Set(keys.map((key) => shard.remainingMs(key)))];
  shard.machine.useOneClock();
  for (const key of [...delays, ...others]) shard.apply(item.put(key, VALUE, 60_000));
  shard.step(21_000);
  assert.equal([left(delays), left(waiting), left(others)], [[40_000], [undefined], [60_000]]);
  shard.step(7 * 86_400_000);
  assert.equal([left(delays), left(waiting), left(others)], [[undefined], [-1], [60_000]]);
});

test('with one clock, an outage refills a rate limiter, but not in a snapshot that has begun', () => {
  const shard = new Shard();
  const rate = recipeKeys('rate', 'logins').encode('ann');
  const usedMs = (): number =>
    Number(Buffer.from(readAtomic(shard.apply(item.take(rate, 0, 60e6))).results[0].value).toString()) / 1000;
  shard.machine.useOneClock();
  shard.apply(item.take(rate, 60e6, 60e6));
  const expected = copyOf(shard.machine.snapshot());
  const image = shard.machine.snapshot();
  shard.step(58_000);
  assert.equal([usedMs(), shard.remainingMs(rate), copyOf(image)], [3000, 3000, expected]);
  shard.step(86_400_000);
  assert.equal([usedMs(), shard.remainingMs(rate)], [0, undefined]);
});

test('a step counts only up to its limit, and never backward', () => {
  const shard = new Shard();
  shard.apply(item.put(CODE, VALUE, 60_000));
  shard.step(3_600_000, 0);
  shard.step(-3_600_000);
  shard.step(1000);
  assert.is(shard.remainingMs(CODE), 60_000);
  shard.step(3_600_000, 2000);
  assert.is(shard.remainingMs(CODE), 58_000);
});

test('the first calendar counts nothing', () => {
  const shard = new Shard();
  shard.machine.records.calendarOffset = 0;
  shard.apply(item.put(CODE, VALUE, 60_000));
  shard.step(0);
  assert.is(shard.remainingMs(CODE), 60_000);
});

test('a snapshot in progress keeps the expiries of its moment', () => {
  const shard = new Shard();
  shard.apply(...[CODE, MEMBER, VALUE].map((key, at) => item.put(key, VALUE, 10_000 + 50_000 * at)));
  shard.step(3000);
  const expected = copyOf(shard.machine.snapshot());
  const image = shard.machine.snapshot();
  shard.step(30_000);
  shard.apply(item.touch(MEMBER, 5));
  assert.equal(copyOf(image), expected);
});

test('a resharding that has begun does not miss the new expiries', () => {
  const shard = new Shard();
  shard.apply(item.put(CODE, VALUE, 60_000));
  shard.machine.trackChanges(1 << 20);
  shard.step(3000);
  assert.is(shard.machine.changes(), undefined);
});

test('TTLs follow a model, and a replica that loads snapshots keeps the same state', () => {
  for (let seed = 1; seed <= 8; seed++) {
    const prng = new Prng(seed);
    const shards = [new Shard(), new Shard()];
    const keys = Array.from({ length: 1500 }, (_, at) => (at % 5 === 0 ? locks.encode(`${at}`) : bytes(`${at}`)));
    const leftMs = keys.map(() => 0);
    const pass = (ms: number, isDown: boolean): void => {
      for (const at of keys.keys()) if (!isDown || at % 5 !== 0) leftMs[at] -= ms;
      for (const shard of shards) isDown ? shard.step(ms + 1000) : shard.run(ms);
    };
    for (let round = 0; round < 20; round++) {
      const written = [...keys.keys()].filter(() => round % 4 === 0 || prng.chance(0.02));
      for (const at of written) leftMs[at] = prng.pick([1000, 2000, 9000, prng.range(1, 30_000)]);
      const puts = written.map((at) => item.put(keys[at], bytes('x'.repeat(prng.range(0, 40))), leftMs[at]));
      assert.equal(shards[0].apply(...puts), shards[1].apply(...puts));
      pass(prng.pick([1000, 2000, 7000, 9000, 20_000]), prng.chance(0.6));
      if (prng.chance(0.5)) shards[1].reload();
      for (let at = round; at < keys.length; at += 31)
        for (const shard of shards) assert.is(shard.remainingMs(keys[at]), leftMs[at] > 0 ? leftMs[at] : undefined);
    }
    const [one, other] = shards.map(({ machine }) => Buffer.concat(copyOf(machine.snapshot())));
    assert.ok(one.equals(other), `seed ${seed}`);
  }
});

test.run();
