/** The kv machine reports the earliest date of the keys that a query has found. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { calendar, encodeAtomic, encodeRange, encodeUpgrade, item, leased } from '../../../../src/wire/kv/encode.ts';
import { KV_VERSION_LATEST } from '../../../../src/wire/kv/layout.ts';
import { leaseKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { KV_GET } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { singleKey } from '../../../support/marked-follower.ts';

const NOW_MS = 1.8e12;
const [DATED, LATER, LEASED, PERMANENT, TIMED] = ['a', 'b', 'c', 'd', 'e'].map(bytes);

const test = suite('kv earliest date');

test('the machine reports the dates at which live keys and their leases end', () => {
  const machine = new KvMachine();
  const calls = new MachineCalls(machine);
  calls.apply(encodeUpgrade(KV_VERSION_LATEST));
  machine.setCalendar?.(NOW_MS, 0);
  const puts = [
    item.put(leaseKey(7), DATED, calendar(NOW_MS + 3000)),
    item.put(DATED, DATED, calendar(NOW_MS + 1000)),
    item.put(LATER, DATED, calendar(NOW_MS + 2000)),
    item.put(LEASED, DATED, leased(7)),
    item.put(PERMANENT, DATED),
    item.put(TIMED, DATED, 500),
  ];
  for (const put of puts) calls.apply(encodeAtomic([], [put]));
  machine.store?.takeEarliestDate();
  const dateOf = (query: Uint8Array, logTimeMs = 0, clockLeadMs = 0): number => {
    calls.query(query, logTimeMs);
    return Math.max(0, (machine.store?.takeEarliestDate(clockLeadMs) as number) - NOW_MS);
  };
  const gets = [DATED, LATER, LEASED, PERMANENT, TIMED].map((key) => dateOf(singleKey(KV_GET, key)));
  assert.equal(gets, [1000, 2000, 3000, 0, 500]);
  const both = encodeAtomic([], [item.get(DATED), item.get(TIMED)]);
  assert.equal([dateOf(both), dateOf(both, 0, 100), dateOf(both, 0, 600), dateOf(both, 500)], [500, 600, 1000, 1000]);
  assert.is(dateOf(encodeAtomic([], [item.get(LATER), item.get(DATED), item.get(PERMANENT)])), 1000);
  assert.is(dateOf(encodeRange(LATER, TIMED, 10)), 2000);
  assert.is(dateOf(singleKey(KV_GET, DATED), 1000), 0, 'an expired key is not returned, so its date is of no concern');
});

test.run();
