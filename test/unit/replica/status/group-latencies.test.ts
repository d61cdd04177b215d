/** The latency without load, from which a lane's window takes its target. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { GroupLatencies } from '../../../../src/replica/status/group-latencies.ts';

const test = suite('replica/status/group-latencies');

test("a call needs its round trips, its own flush, and the rest of a serial disk's previous one", () => {
  const state = { leaderHint: 1, roundTripsUs: [0, 30_000], quorumRoundTripUs: 20_000, timing: { tickMs: 10 } };
  const replica = { isLeader: true, state };
  const latencies = new GroupLatencies({ replica } as unknown as GroupDriver, new Float64Array(1));
  latencies.flushTimes = { flushTicks: 50, smallFlushTicks: 20 };
  assert.equal([latencies.idleLatencyMs, latencies.flushMs], [420, 500]);
  replica.isLeader = false;
  assert.is(latencies.idleLatencyMs, 450);
});

test.run();
