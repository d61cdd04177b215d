/** Simulates a follower that lags behind random commands, expiries, leases, parked keys and jumps of the calendar. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { calendar, encodeAtomic, encodeOnce, type Item, item, leased } from '../../src/wire/kv/encode.ts';
import { TTL_KEPT } from '../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey } from '../../src/wire/kv/reserved-keys.ts';
import { encodeRun } from '../../src/wire/kv/run.ts';
import { KV_DELETE, KV_PUT } from '../../src/wire/kv/single-key.ts';
import { effort } from '../support/effort.ts';
import { encodeIdempotent } from '../support/encode-idempotent.ts';
import { encodePuts } from '../support/encode-puts.ts';
import { bytes } from '../support/kv-steps.ts';
import { MarkedFollower, singleKey, UNIX_MS } from '../support/marked-follower.ts';

const NAMES = ['a', 'bb', 'ccc', 'dddd', 'eeeee', 'q/wait/1', 'q/later/1'];
const KEYS = NAMES.map(bytes);
const ONE = bytes('1');

function drawItem(prng: Prng, nowMs: number): Item {
  const [key, other] = [prng.pick(KEYS), prng.pick(KEYS)];
  const ms = prng.range(1, 120);
  const lease = prng.range(2, 4);
  const ttl = prng.pick([0, ms, ms, TTL_KEPT, leased(lease), calendar(UNIX_MS + nowMs + ms)]);
  const wide = [
    ...[item.put(leaseKey(lease), ONE, ttl), item.put(leaseKey(lease), ONE, 2 * ms), item.delete(leaseKey(lease))],
    ...[item.move(key, parkedKey(prng.range(0, 5), other), ms), item.claim(bytes('q/'), 1, ms)],
    ...[item.clear(key, other), item.clock(UNIX_MS + nowMs + ms - 60)],
  ];
  const narrow = [
    ...[item.put(key, ONE, ttl), item.put(other, ONE, ttl), item.delete(key), item.touch(key, ttl), item.get(key)],
    ...[item.increment(key, 1, ttl), item.add(key, ONE, ttl), item.take(key, 1000 * ms, 1e6), item.splice(key, 0, ONE)],
    ...[item.copy(key, other, ttl), item.move(key, other, ttl), item.stamp(key, new Uint8Array(14), 0)],
    item.guard(item.present(leaseKey(lease))),
  ];
  return prng.pick(prng.chance(0.1) ? wide : narrow);
}

function drawCommand(prng: Prng, nowMs: number): Uint8Array {
  const inner = (): Uint8Array => drawCommand(prng, nowMs);
  const id = new Uint8Array(16).fill(prng.range(0, 20));
  const atomic = (): Uint8Array =>
    encodeAtomic([item.present(prng.pick(KEYS))], [drawItem(prng, nowMs)], [drawItem(prng, nowMs)]);
  const command = prng.pick([
    ...new Array<typeof atomic>(8).fill(atomic),
    () => singleKey(prng.pick([KV_PUT, KV_DELETE]), prng.pick(KEYS), prng.range(0, 60)),
    () => encodePuts([0, 1].map(() => [prng.pick(NAMES), '1'])),
    () => encodeOnce(id, 50, inner()),
    () => encodeIdempotent(id, new Uint8Array(8), 50, inner()),
    () => encodeRun({ client: id, slot: 0, number: nowMs, deadlineMs: nowMs + 50 }, [inner(), inner()]),
  ])();
  if (prng.chance(0.03)) command[prng.range(0, 4)] = prng.range(0, 16);
  return command;
}

const test = suite('property: unapplied slots');

test('W7: a get that a holder may answer has the answer that it has after all received slots', async () => {
  const counts = { answered: 0, stale: 0 };
  const property = fc.property(fc.noShrink(fc.nat()), (seed) => {
    const prng = new Prng(seed);
    const follower = new MarkedFollower();
    for (let step = 0; step < 200; step++) {
      // The first batches of a new leader may have an earlier log time.
      follower.logTimeMs = Math.max(1, follower.logTimeMs + prng.range(-3, 15));
      if (prng.chance(0.3)) follower.receiveTime(0, prng.range(-40, 40));
      else follower.receive(drawCommand(prng, follower.logTimeMs));
      for (const key of KEYS) {
        const [mayGet, isCurrent] = [follower.mayGet(key), follower.isCurrent(key)];
        assert.ok(isCurrent || !mayGet, `step ${step}`);
        counts.answered += Number(mayGet);
        counts.stale += Number(!isCurrent);
      }
      follower.apply(prng.range(0, 4), prng.chance(0.9));
    }
  });
  await fc.assert(property, { numRuns: effort(40, 400) });
  assert.ok(counts.answered > 10_000 && counts.stale > 1000, JSON.stringify(counts));
});

test.run();
