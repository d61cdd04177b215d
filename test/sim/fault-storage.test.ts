/**
 * Tests the simulator's storage faults. Corruption hits only data whose loss recovery must detect, a damaged log that
 * opens as intact is reported, and crashes occur at the chosen persist point.
 */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LOG_BLOCK_BYTES } from '../../src/base/limits.ts';
import { Prng } from '../../src/base/prng.ts';
import { M_KIND } from '../../src/paxos/message.ts';
import { KIND_FLOOR, KIND_PROMISE, SUBMISSION_HEADER_BYTES } from '../../src/storage/wal/format.ts';
import { writeRecordHeader, writeSegmentHeader, writeSubmissionHeader } from '../../src/storage/wal/headers.ts';
import { HEADER_FIELDS } from '../../src/storage/wal/wal.ts';
import { FaultCounts } from './fault-counts.ts';
import { CrashPoints, type PersistPoint, PowerLoss } from './fault-crash-points.ts';
import { DiskDamage } from './fault-damage.ts';

const RECORD_BYTES = 64;
const IDENTITY = { clusterId: 1, nodeId: 1, logNumber: 0 };

/** Builds a one-block WAL submission with one record. */
function submission(position: number, floor: number, kind = KIND_PROMISE, startField = 0): Uint8Array {
  const words = new Int32Array(LOG_BLOCK_BYTES / 4);
  const header = new Float64Array(HEADER_FIELDS);
  header[M_KIND] = kind;
  writeRecordHeader(words, SUBMISSION_HEADER_BYTES >> 2, header, RECORD_BYTES, 1, position + 64, 0);
  const place = Float64Array.of(1, 1, position, floor, startField);
  writeSubmissionHeader(words, 0, SUBMISSION_HEADER_BYTES + RECORD_BYTES, 1, place);
  return new Uint8Array(words.buffer);
}

function segmentHeader(cut: number, hasLostState: boolean): Uint8Array {
  const words = new Int32Array(LOG_BLOCK_BYTES / 4);
  writeSegmentHeader(words, IDENTITY, 2, 2, 2 << 24, cut, hasLostState);
  return new Uint8Array(words.buffer);
}

/** Returns a log with two submissions, of which the second declares the first durable. */
function twoWritten(): DiskDamage {
  const damage = new DiskDamage(new FaultCounts());
  damage.onWritten(LOG_BLOCK_BYTES, submission(LOG_BLOCK_BYTES, LOG_BLOCK_BYTES));
  damage.onWritten(2 * LOG_BLOCK_BYTES, submission(2 * LOG_BLOCK_BYTES, 2 * LOG_BLOCK_BYTES));
  return damage;
}

/** Returns the numbers of the blocks that are corrupted in fifty random trials. */
function rottenBlocks(make: () => DiskDamage, isIdle: boolean): number[] {
  const blocks = new Set<number>();
  for (let n = 0; n < 50; n++)
    make().rot(new Prng(n), isIdle, (position) => blocks.add(Math.floor(position / LOG_BLOCK_BYTES)));
  return [...blocks].sort((a, b) => a - b);
}

const test = suite('sim fault storage');

test('corruption hits only data below a durable floor, and its segment header', () => {
  assert.equal(rottenBlocks(twoWritten, false), [0, 1]);
  const none = new DiskDamage(new FaultCounts());
  assert.not(none.rot(new Prng(1), false, () => assert.unreachable()));
});

test('in an idle log, corruption can hit everything except a floor record', () => {
  assert.equal(rottenBlocks(twoWritten, true), [0, 1, 2]);
  const withFloor = (): DiskDamage => {
    const damage = twoWritten();
    damage.onWritten(3 * LOG_BLOCK_BYTES, submission(3 * LOG_BLOCK_BYTES, 3 * LOG_BLOCK_BYTES, KIND_FLOOR));
    return damage;
  };
  assert.equal(rottenBlocks(withFloor, true), [0, 1, 2]);
});

test('a damaged log that opens as intact is a violation, but one that reports its loss is not', () => {
  const silent = twoWritten();
  silent.rot(new Prng(1), false, () => {});
  assert.ok(silent.isPending);
  assert.throws(() => silent.onOpened(1 << 24, segmentHeader(0, false)), /damaged log was taken for a whole one/);
  const told = twoWritten();
  told.rot(new Prng(1), false, () => {});
  told.onOpened(1 << 24, segmentHeader(0, true));
  assert.not(told.isPending);
});

test('damage in a segment that the log has given up is no violation, if the write that gave it up is kept', () => {
  const position = (1 << 24) + LOG_BLOCK_BYTES;
  for (const write of ['onWritten', 'onInterrupted'] as const) {
    const open = (startField: number, cut: number) => (): void => {
      const damage = twoWritten();
      damage.rot(new Prng(1), false, () => {});
      damage[write](position, submission(position, position, KIND_PROMISE, startField));
      damage.onOpened(2 << 24, segmentHeader(cut, false));
      assert.not(damage.isPending);
    };
    open(2, position + LOG_BLOCK_BYTES)();
    assert.throws(open(2, position), /damaged log was taken for a whole one/);
    assert.throws(open(1, position + LOG_BLOCK_BYTES), /damaged log was taken for a whole one/);
  }
});

test('corruption hits the records that a cut keeps, and not those that it discards', () => {
  const opened = (): DiskDamage => {
    const damage = twoWritten();
    damage.onOpened(1 << 24, segmentHeader(2 * LOG_BLOCK_BYTES, false));
    return damage;
  };
  assert.equal(rottenBlocks(opened, false), [0, 1]);
});

test('a misdirected write lands once, on a durable block', () => {
  const damage = twoWritten();
  assert.is(damage.misdirect(new Prng(1), 2 * LOG_BLOCK_BYTES), -1, 'not asked for');
  damage.isMisdirecting = true;
  assert.is(damage.misdirect(new Prng(1), 2 * LOG_BLOCK_BYTES), LOG_BLOCK_BYTES);
  assert.is(damage.misdirect(new Prng(1), 2 * LOG_BLOCK_BYTES), -1);
  assert.ok(damage.isPending);
});

test('power is cut once, at the randomly chosen pass of the chosen persist point', () => {
  const points: PersistPoint[] = ['crashBeforeSubmit', 'crashAfterSubmit', 'crashBeforeDurable', 'crashAfterDurable'];
  const counts = new FaultCounts();
  for (let seed = 0; seed < 40; seed++) {
    const crash = new CrashPoints(counts);
    crash.draw(new Prng(seed));
    let losses = 0;
    for (let pass = 0; pass < 200; pass++) {
      try {
        crash.pass(points[pass % points.length] as PersistPoint);
      } catch (error) {
        assert.instance(error, PowerLoss);
        assert.is((error as PowerLoss).point, points[pass % points.length]);
        losses += 1;
      }
    }
    assert.is(losses, 1);
  }
  for (const point of points) assert.ok(counts[point] > 0, point);
});

test.run();
