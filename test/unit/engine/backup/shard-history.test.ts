/** A shard's history dates its slots, and never offers a state that depends on a missing or unchosen value. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type DatedBase, ShardHistory } from '../../../../src/engine/backup/shard-history.ts';
import { OPENING_TAG, tagOfTerm, writeBatchHeader } from '../../../../src/replica/apply/batch-header.ts';
import { stampBatch } from '../../../../src/replica/apply/calendar-stamp.ts';
import { BATCH_HEADER_BYTES } from '../../../../src/rings/layout.ts';
import { ENTRY_HEADER_BYTES, KIND_MARK, KIND_VOTE } from '../../../../src/storage/wal/format.ts';
import { emptyRecord } from '../../../../src/storage/wal/headers.ts';

const test = suite('engine/backup/shard-history');
const T = 1_800_000_000_000;

interface Batch {
  tag?: number;
  logTimeMs?: number;
  /** The stamp, relative to T. */
  atMs?: number;
  commit?: number;
}

function vote(
  history: ShardHistory,
  slot: number,
  { tag = tagOfTerm(1), logTimeMs = 0, atMs, commit = slot }: Batch,
): void {
  const words = new Int32Array(64);
  writeBatchHeader(words, ENTRY_HEADER_BYTES, tag, logTimeMs);
  const valueLength =
    atMs === undefined ? BATCH_HEADER_BYTES : stampBatch(words, ENTRY_HEADER_BYTES, BATCH_HEADER_BYTES, T + atMs);
  history.note(
    { ...emptyRecord(), kind: KIND_VOTE, epoch: 1, slot, commitWatermark: commit, valueLength, position: 4096 + slot },
    words,
    0,
  );
}

function historyOf(...batches: Batch[]): ShardHistory {
  const history = new ShardHistory();
  for (const [slot, batch] of [{ tag: OPENING_TAG, atMs: 0 }, ...batches].entries()) vote(history, slot, batch);
  return history;
}

const snapshotAt = (watermark: number, atMs: number): DatedBase => ({
  ...{ watermark, path: `${watermark}` },
  read: () => ({ logTimeMs: atMs, offsetMs: T, term: 1, modifiedMs: 0 }),
});

const slotsAt = (history: ShardHistory, ...times: number[]): unknown[] => times.map((atMs) => history.slotAt(T + atMs));

test('a time selects the first later batch, also if a later leader has an earlier clock', () => {
  const history = historyOf(
    { atMs: 10 },
    { atMs: 30 },
    { tag: OPENING_TAG, atMs: 20 },
    { tag: tagOfTerm(2), atMs: 40 },
  );
  history.finish([], []);
  assert.equal(slotsAt(history, 9, 10, 25, 30, 40), [1, 2, 2, 4, 5]);
  assert.equal(
    [2, 3, 5].map((slot) => history.timeOf(slot) - T),
    [30, 30, Number.POSITIVE_INFINITY],
  );
});

test('a batch without a stamp is dated by log time, and after a restart by the next calendar', () => {
  const restart = [{ tag: OPENING_TAG }, { tag: tagOfTerm(2), logTimeMs: 11 }, { tag: tagOfTerm(2), atMs: 900 }];
  const history = historyOf({ logTimeMs: 10 }, ...restart);
  history.finish([], []);
  assert.equal(slotsAt(history, 9, 10, 899, 900), [1, 2, 2, 5]);
});

test('a change of the rules in an idle shard is not dated by the batch before it', () => {
  const history = historyOf({ logTimeMs: 10, atMs: 10 }, {}, { logTimeMs: 900, atMs: 900 }, {});
  history.finish([], []);
  assert.equal(slotsAt(history, 10, 899, 900, 2000), [2, 2, 4, 4]);
});

test("the votes that a peer's snapshot has overruled are not used", () => {
  for (const [watermark, gaps] of [
    [9, []],
    [4, [2]],
  ] as const) {
    const history = historyOf({ atMs: 10 }, { atMs: 20 }, { atMs: 30, commit: 2 });
    history.note(
      { ...emptyRecord(), kind: KIND_MARK, epoch: 1, slot: watermark, commitWatermark: watermark },
      new Int32Array(0),
      0,
    );
    vote(history, watermark, { atMs: 90 });
    history.finish([snapshotAt(watermark, 80)], gaps);
    assert.equal(slotsAt(history, 5, 25, 85, 90), [1, undefined, watermark, watermark + 1]);
    assert.equal([history.basesOf(3), history.earliestSlot], [[], watermark]);
  }
});

test('a time in a gap is refused, also if the last batch before the gap has no time', () => {
  const history = historyOf({ atMs: 10 }, { atMs: 20 }, { tag: OPENING_TAG }, { tag: tagOfTerm(2), atMs: 30 });
  vote(history, 9, { atMs: 90 });
  history.finish([snapshotAt(9, 80)], [4]);
  assert.equal(slotsAt(history, 19, 20, 50, 80), [2, undefined, undefined, 9]);
  assert.equal(history.spans, [
    { fromMs: 0, toMs: T + 19 },
    { fromMs: T + 80, toMs: Number.POSITIVE_INFINITY },
  ]);
});

test('a history whose beginning is gone starts at its oldest intact snapshot', () => {
  const history = new ShardHistory();
  for (let slot = 5; slot < 9; slot++) vote(history, slot, { atMs: 10 * slot });
  history.finish([snapshotAt(3, 20), { ...snapshotAt(5, 40), read: () => undefined }, snapshotAt(7, 60)], []);
  assert.equal([history.earliestMs, history.earliestSlot], [T + 60, 7]);
  assert.equal(slotsAt(history, 25, 59, 60, 70), [undefined, undefined, 7, 8]);
});

test.run();
