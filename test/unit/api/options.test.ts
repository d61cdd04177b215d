/** Tests the names of the consistency levels. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { laneKindOf } from '../../../src/engine/calls/validate.ts';
import {
  LANE_READS,
  LANE_READS_LEASE,
  LANE_READS_SESSION,
  LANE_READS_STALE,
} from '../../../src/platform/memory/layout.ts';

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
