/** A shard's history dates its slots, and never offers a state that depends on a missing or unchosen value. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type DatedBase, ShardHistory } from '../../../src/backup/shard-history.ts';
import { OPENING_TAG, tagOfTerm, writeBatchHeader } from '../../../src/replica/apply/batch-header.ts';
import { stampBatch } from '../../../src/replica/apply/calendar-stamp.ts';
import { BATCH_HEADER_BYTES } from '../../../src/rings/layout.ts';
import { ENTRY_HEADER_BYTES, KIND_MARK, KIND_VOTE } from '../../../src/storage/wal/format.ts';
import { emptyRecord } from '../../../src/storage/wal/headers.ts';

const test = suite('backup/shard-history');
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
    [30, 20, Number.POSITIVE_INFINITY],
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

test('with other voters, only a chosen batch or a confirmed end shows that no write is missing', () => {
  const completeMs = (slot: number, atMs: number, commit = 2): number => {
    const history = historyOf({ atMs: 10 }, { atMs: 20 }, { atMs: 30, commit });
    history.finish([], [], { slot, atMs: T + atMs, lateMs: 0 });
    assert.is(history.slotAt(T + 40), slot === 4 ? 4 : commit, 'a vote may never have been chosen');
    return history.completeMs - T;
  };
  assert.equal(
    [completeMs(0, -T), completeMs(0, -T, 3), completeMs(2, 500), completeMs(4, 500), completeMs(5, 500)],
    [9, 19, 500, 500, 9],
  );
  const alone = historyOf({ atMs: 10 });
  alone.finish([], []);
  assert.is(alone.completeMs, Number.POSITIVE_INFINITY);
});

const HOUR = 3_600_000;
/** A batch at a real time, whose leader's clock is wrong by `errorMs`. */
const at = (realMs: number, errorMs = 0, term = 1): Batch => ({
  ...{ tag: tagOfTerm(term), logTimeMs: realMs, atMs: realMs + errorMs },
});
const opening = (atMs: number): Batch => ({ tag: OPENING_TAG, atMs });

/** Returns, for each time, its slot, or the slots to choose from. */
function choicesAt(batches: Batch[], times: number[], confirmedMs?: number): unknown[] {
  const history = historyOf(...batches);
  const slot = batches.length + 1;
  history.note({ ...emptyRecord(), kind: KIND_MARK, epoch: 1, commitWatermark: slot }, new Int32Array(0), 0);
  history.finish([], [], confirmedMs === undefined ? undefined : { slot, atMs: T + confirmedMs, lateMs: 2000 });
  return times.map((ms) => {
    const found = history.ambiguityAt(T + ms);
    return found === undefined ? history.slotAt(T + ms) : [found.earliest, found.latest];
  });
}

test('a clock that was ahead for one write makes only the following hour ambiguous', () => {
  const batches = [at(100), at(200, HOUR), at(300), at(400), at(2 * HOUR)];
  assert.equal(choicesAt(batches, [50, 350, 1.5 * HOUR]), [1, [1, 4], 5]);
  // The stamps of an idle shard still rise.
  assert.equal(choicesAt([at(100), at(200, HOUR), at(5 * HOUR)], [300, 2 * HOUR]), [[1, 3], 3]);
});

test('a clock that was behind does not let later writes into a backup', () => {
  assert.equal(choicesAt([at(100), at(200, -HOUR), at(300)], [150, 400]), [[2, 4], 4]);
  // The leader dates its first calendar back to the log time of its last batch.
  assert.equal(choicesAt([at(100), at(100, -HOUR), at(9000, -HOUR)], [5000]), [[2, 4]]);
});

test('a wrong leader is noticed by the one before it, the one after it, or the confirmation', () => {
  const led = (errorMs: number): Batch[] => [
    at(100),
    opening(1000 + errorMs),
    at(1100, errorMs, 2),
    at(5000, errorMs, 2),
  ];
  const next = [opening(6000), { ...at(5100, 0, 3), atMs: 6100 }];
  for (const errorMs of [HOUR, -HOUR]) {
    const [[earliest, latest]] = choicesAt([...led(errorMs), ...next], [3000]) as number[][];
    assert.ok(earliest <= 4 && latest >= 4, `${earliest} to ${latest}`);
  }
  assert.equal(choicesAt(led(HOUR), [50, 7000], 9000), [1, [2, 5]]);
});

test('an outage, a slightly different leader and a slewed clock make no time ambiguous', () => {
  const restarted = [at(100), opening(HOUR), { ...at(200, 0, 2), atMs: HOUR + 100 }];
  assert.equal(choicesAt(restarted, [150, HOUR - 1, HOUR + 50], 2 * HOUR), [2, 2, 3]);
  assert.equal(choicesAt([at(5000), opening(4200), at(5100, -800, 2)], [4500, 5000], 5000), [1, 4]);
  assert.equal(choicesAt([at(100), at(24 * HOUR, 5000), at(48 * HOUR)], [200, 24 * HOUR + 4000]), [2, 2]);
});

test.run();
