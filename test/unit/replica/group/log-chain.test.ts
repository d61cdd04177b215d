import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LogChain } from '../../../../src/replica/group/log-chain.ts';

const test = suite('replica/group/log-chain');

/** The chain of a log whose values have these checksums, from slot `first` on. */
function chainOf(crcs: readonly number[], first = 0): LogChain {
  const chain = new LogChain();
  chain.restart(first);
  for (let slot = first; slot < crcs.length; slot++) chain.note(slot, 8, crcs[slot]);
  chain.extend(crcs.length);
  return chain;
}

const logs = fc.array(fc.integer(), { minLength: 2, maxLength: 40 });

test('the hash is part of the snapshot format, and never changes', () => {
  assert.is(chainOf([1, 2, 3]).hashAt(3), -1192992905);
});

test('one different value changes every later hash, and no earlier one', async () => {
  await fc.assert(
    fc.property(logs, fc.nat(), (crcs, n) => {
      const slot = n % crcs.length;
      const [one, other] = [chainOf(crcs), chainOf(crcs.with(slot, ~crcs[slot]))];
      for (let w = 0; w <= crcs.length; w++) assert.is(one.hashAt(w) === other.hashAt(w), w <= slot);
    }),
  );
});

test('the order of the values counts', () => {
  assert.is.not(chainOf([1, 2]).hashAt(2), chainOf([2, 1]).hashAt(2));
});

test('a snapshot at any slot of a truncated log gives the hashes before and after it', async () => {
  await fc.assert(
    fc.property(logs, fc.nat(), fc.nat(), (crcs, a, b) => {
      const snapshot = b % crcs.length;
      const [whole, part] = [chainOf(crcs), chainOf(crcs, a % (snapshot + 1))];
      const behind = chainOf(crcs.slice(0, a % (snapshot + 1)));
      for (const chain of [part, behind]) chain.continueFrom(snapshot, whole.tailAt(snapshot));
      assert.equal(
        [part.tailAt(crcs.length), behind.tailAt(snapshot)],
        [whole.tailAt(crcs.length), whole.tailAt(snapshot)],
      );
    }),
  );
});

test('the last value noted for an open slot counts, and a chosen slot does not change', () => {
  const chain = chainOf([1]);
  chain.note(1, 8, 9);
  chain.note(1, 8, 2);
  chain.note(0, 8, 9);
  chain.extend(2);
  assert.is(chain.hashAt(2), chainOf([1, 2]).hashAt(2));
});

test('recent hashes outlive a truncation, also beyond 32-bit slots', () => {
  const first = 2 ** 33 - 100;
  const chain = new LogChain();
  chain.restart(first);
  for (let slot = first; slot < first + 20_000; slot++) chain.note(slot, 8, 1);
  chain.extend(first + 20_000);
  const hash = chain.hashAt(chain.end - 8000);
  chain.forget(chain.end);
  assert.equal([chain.knows(first + 10_000), chain.hashAt(chain.end - 8000)], [false, hash]);
});

test.run();
