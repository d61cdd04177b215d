/** An opening begins a term, and a batch of another term changes nothing (S19). */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RULES_08 } from '../../../../src/base/rules.ts';
import { finishSteps } from '../../../../src/base/steps.ts';
import { Applier } from '../../../../src/replica/apply/applier.ts';
import { isTag, OPENING_TAG, TERMS, tagOfTerm, writeBatchHeader } from '../../../../src/replica/apply/batch-header.ts';
import { stampBatch } from '../../../../src/replica/apply/calendar-stamp.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { BATCH_HEADER_BYTES, BATCH_MAGIC } from '../../../../src/rings/layout.ts';
import { hosted } from '../../../support/hosted.ts';
import { ListMachine } from '../../../support/lane-kit.ts';

function make() {
  const calendars: number[] = [];
  const machine = Object.assign(new ListMachine(), { setCalendar: (unixMs: number) => void calendars.push(unixMs) });
  const applier = new Applier(hosted(machine), new SessionTable());
  applier.version.rules = RULES_08;
  let slot = 0;
  const apply = (tag: number, logTimeMs: number, unixMs = 1.8e12): void => {
    const words = new Int32Array(8);
    writeBatchHeader(words, 0, tag, logTimeMs);
    applier.applyValue(
      new Uint8Array(words.buffer),
      words,
      0,
      stampBatch(words, 0, BATCH_HEADER_BYTES, unixMs),
      slot++,
    );
  };
  return { applier, calendars, apply };
}

const test = suite('replica/apply/batch-header');

test('a header holds a log time beyond 2^32', () => {
  const { applier, apply } = make();
  apply(BATCH_MAGIC, 2 ** 40 + 5);
  assert.is(applier.logTimeMs, 2 ** 40 + 5);
});

test('a batch of an earlier term, or of an earlier release, is void after an opening', () => {
  const { applier, calendars, apply } = make();
  apply(BATCH_MAGIC, 100, 1000);
  apply(OPENING_TAG, 0, 2000);
  apply(tagOfTerm(1), 200, 3000);
  apply(OPENING_TAG, 0, 4000);
  apply(tagOfTerm(1), 9000, 5000);
  apply(BATCH_MAGIC, 9000, 6000);
  assert.equal([applier.term, applier.logTimeMs, calendars], [2, 200, [1000, 2000, 3000, 4000]]);
  apply(tagOfTerm(2), 300);
  assert.is(applier.logTimeMs, 300);
});

test('terms wrap around, and every tag is recognized', () => {
  const { applier, apply } = make();
  for (let opening = 1; opening <= TERMS + 2; opening++) {
    apply(OPENING_TAG, 0);
    apply(tagOfTerm(opening % TERMS), opening);
    assert.is(applier.logTimeMs, opening);
  }
  assert.equal([0, BATCH_MAGIC + 1, OPENING_TAG + 1].map(isTag), [false, false, false]);
});

test('an image carries the term', () => {
  const [one, other] = [make(), make()];
  for (let opening = 0; opening < 3; opening++) one.apply(OPENING_TAG, 0);
  const image = Array.from({ [Symbol.iterator]: () => one.applier.image() }, (chunk) => chunk.slice());
  finishSteps(other.applier.restore(image.values()));
  other.apply(tagOfTerm(3), 70);
  assert.is(other.applier.logTimeMs, 70);
});

test.run();
