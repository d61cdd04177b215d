/** A host without a battery starts its wall clock at 0, and a calendar derived from that can be negative. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_13 } from '../../../../src/base/rules.ts';
import {
  ALLOWS_REQUESTS,
  CURRENT_RULES,
  readStamp,
  stampBatch,
  stampFlags,
} from '../../../../src/replica/apply/calendar-stamp.ts';
import { BATCH_HEADER_BYTES } from '../../../../src/rings/layout.ts';
import { fakeStore } from '../../../support/fake-store.ts';
import { InThreadCluster } from '../../../support/in-thread-cluster.ts';
import { ListMachine } from '../../../support/lane-kit.ts';

const test = suite('replica/worker/early-clock');
const EARLY_MS = [-5001, -1, 0, 999];

test('a stamp from before the second 1 of 1970 is still a stamp, with its flags', () => {
  for (const wallMs of EARLY_MS) {
    const words = new Int32Array(8);
    const length = stampBatch(words, 0, BATCH_HEADER_BYTES, wallMs);
    assert.equal([readStamp(words, 0, length), stampFlags(words, 0, length)], [1000, ALLOWS_REQUESTS | CURRENT_RULES]);
  }
});

test('a leader whose wall clock stands at such a time goes on logging calendars', () => {
  for (const wallMs of EARLY_MS) {
    const calendars: number[] = [];
    const dated = {
      store: fakeStore({}),
      dueMs: () => 1e9,
      setCalendar: (unixMs: number) => void calendars.push(unixMs),
    };
    const cluster = new InThreadCluster(1, () => Object.assign(new ListMachine(), dated), 1, true);
    const [{ driver, host }] = cluster.members;
    driver.wallMs = () => wallMs;
    host.agreeOnMachine({ isAgreed: false, rules: RULES_13 });
    cluster.ticks(1000);
    assert.ok(calendars.length > 1);
    assert.equal([...new Set(calendars)], [1000]);
  }
});

test.run();
