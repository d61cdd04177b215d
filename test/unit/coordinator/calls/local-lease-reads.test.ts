/** When the calling thread may answer a lease get under a read grant (W5, W6). A stand-in replaces the addon's clock. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LocalReads } from '../../../../src/coordinator/calls/local-reads.ts';
import type { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import type { NativeBinding } from '../../../../src/platform/addon/binding.ts';
import { storeNumber } from '../../../../src/rings/counters.ts';
import { KeyMarks, MARK_ANY, markOfKey, TIMELESS_AT } from '../../../../src/rings/key-marks.ts';
import { clearLease, publishLease } from '../../../../src/rings/lane-lease.ts';
import { createLane } from '../../../../src/rings/lane-writer.ts';
import { LANE_READS_LEASE, STATUS_APPLIED_WORD } from '../../../../src/rings/layout.ts';
import { createStatusBlock } from '../../../../src/rings/status-block.ts';
import { calendar, encodeAtomic, encodeRange, encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { KV_GET } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { singleKey } from '../../../support/marked-follower.ts';

const END_MS = 100;
const FLOOR = 5;
const [A, B] = ['a', 'b'].map(bytes);
const [GET_A, GET_B] = [A, B].map((key) => singleKey(KV_GET, key));

const opened: (() => void)[] = [];

/** The calling thread of a follower that holds a grant, and has applied the slots below `applied`. */
function holder(applied = FLOOR) {
  const status = createStatusBlock(true);
  const marks = KeyMarks.of(status) as KeyMarks;
  const words = new Int32Array(createLane(1 << 12, LANE_READS_LEASE, 1));
  const seen = new Float64Array(1);
  const machine = new KvMachine();
  const calls = new MachineCalls(machine);
  machine.share(status);
  const change = (command: Uint8Array): void => {
    calls.apply(command);
    machine.window?.publish(applied, 0);
  };
  change(encodeUpgrade(4));
  const clock = { nowMs: END_MS - 1, shared: new Float64Array(1) as Float64Array };
  const addon: Partial<NativeBinding> = {
    attach: ({ buffer }) => {
      clock.shared = new Float64Array(buffer);
      return 0;
    },
    clockMs: () => void clock.shared.fill(clock.nowMs),
  };
  const lane = {
    shard: 0,
    hasAnswered: true,
    lane: { kind: LANE_READS_LEASE, words, seen },
    send() {},
    countLocalRead() {},
  };
  const reads = new LocalReads(addon as NativeBinding, [[status]], false);
  opened.push(() => [reads.release(true), machine.close()]);
  const callee = reads.calleeFor(lane as unknown as Proposals);
  const isLocal = (query: Uint8Array): boolean => {
    const replies: undefined[] = [];
    callee.send(query, { reply: (context) => void replies.push(context), fail: () => {} }, undefined);
    return replies.length === 1;
  };
  storeNumber(new Int32Array(status), STATUS_APPLIED_WORD, applied);
  marks.raise(TIMELESS_AT, applied);
  publishLease(words, Float64Array.of(END_MS, FLOOR));
  // The first read only asks for the machine's memory.
  isLocal(GET_A);
  machine.window?.serve();
  marks.takeUse();
  return { marks, words, seen, clock, isLocal, change };
}

const test = suite('coordinator/calls/local-reads: leases');
test.after(() => {
  for (const close of opened) close();
});

test('W5: a get goes to the worker once the grant has expired, even if the worker still shows it', () => {
  const { clock, marks, isLocal } = holder();
  assert.ok(isLocal(GET_A));
  clock.nowMs = END_MS;
  assert.equal([isLocal(GET_A), marks.figures.localReads], [false, 1]);
});

test('a get goes to the worker if it finds a key whose date has long passed', () => {
  const { change, isLocal } = holder();
  change(encodeAtomic([], [item.put(A, A, calendar(Date.now() + 3_600_000))]));
  assert.ok(isLocal(GET_A));
  change(encodeAtomic([], [item.put(A, A, calendar(Date.now() - 1001))]));
  assert.not.ok(isLocal(GET_A));
});

test('a get goes to the worker if it finds a key whose TTL has long ended', () => {
  const { change, isLocal } = holder();
  change(encodeAtomic([], [item.clock(Date.now() - 60_000), item.put(A, A, 58_000), item.put(B, B, 3_600_000)]));
  assert.equal([GET_A, GET_B].map(isLocal), [false, true]);
});

test('W5: a get goes to the worker once the grant is withdrawn', () => {
  const { words, isLocal } = holder();
  clearLease(words);
  assert.not.ok(isLocal(GET_A));
});

test('W5: a get needs the floor applied, and demands that state from the replica', () => {
  // An answer raises `seen` too, so it is checked after the holder's first read, which gets no local answer.
  const outcomes = [FLOOR - 1, FLOOR].map(holder).map(({ seen, isLocal }) => [seen[0], isLocal(GET_A)]);
  assert.equal(outcomes, [
    [0, false],
    [FLOOR, true],
  ]);
});

test('W6: a slot that is not applied holds back its key and every listing, but no other key', () => {
  const { marks, isLocal } = holder();
  for (const place of [markOfKey(A, 0, A.length), MARK_ANY]) marks.raise(place, FLOOR + 1);
  assert.equal([GET_A, encodeRange(A, B, 1), GET_B].map(isLocal), [false, false, true]);
});

test('a get keeps the grant in use, and a listing does not', () => {
  const { marks, isLocal } = holder();
  assert.equal([isLocal(encodeRange(A, B, 1)), marks.takeUse()], [true, false]);
  assert.equal([isLocal(GET_A), marks.takeUse()], [true, true]);
});

test.run();
