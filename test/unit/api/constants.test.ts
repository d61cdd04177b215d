/** Tests the names of the consistency levels and the codes of the link reasons. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { REASONS, type Reason, reasonOf } from '../../../src/api/status/link-reasons.ts';
import type { SynodError } from '../../../src/base/errors.ts';
import { laneKindOf } from '../../../src/coordinator/calls/validate.ts';
import { LANE_READS, LANE_READS_LEASE, LANE_READS_SESSION, LANE_READS_STALE } from '../../../src/rings/layout.ts';

const test = suite('api/options');

test('every consistency level has its own lane, and the default is linearizable', () => {
  assert.equal(
    ['linearizable', 'lease', 'session', 'stale'].map((name) => laneKindOf(name)),
    [LANE_READS, LANE_READS_LEASE, LANE_READS_SESSION, LANE_READS_STALE],
  );
  assert.is(laneKindOf(undefined), LANE_READS);
});

test('an unknown consistency level is rejected with the allowed values', () => {
  for (const word of ['', 'Linearizable', 'eventual', 'toString']) {
    try {
      laneKindOf(word);
      assert.unreachable(word);
    } catch (error) {
      assert.is((error as SynodError).code, 'ERR_SYNOD_CONFIG');
      assert.match((error as SynodError).message, /linearizable, lease, session, stale/);
    }
  }
});

test.run();

// Tests that the wire codes of link reasons are unique and round-trip.
const linkReasonsTest = suite('api/status/link-reasons');

linkReasonsTest('every reason has a unique code that fits its field in the hello and the status block', () => {
  const codes = Object.values(REASONS).map(({ code }) => code);
  assert.is(new Set(codes).size, codes.length);
  assert.ok(codes.every((code) => code > 0 && code < 2 ** 15));
});

linkReasonsTest('a reason round-trips through its code', () => {
  for (const reason of Object.keys(REASONS) as Reason[]) assert.is(reasonOf(REASONS[reason].code), reason);
});

linkReasonsTest('an unknown code from a later version is treated as a closed connection', () => {
  assert.is(reasonOf(9999), 'closed');
});

linkReasonsTest.run();
