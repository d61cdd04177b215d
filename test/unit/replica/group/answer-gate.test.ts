/** When a replica that may differ from the others applies, asks and answers. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GatedGroup } from '../../../support/gated-group.ts';

const test = suite('replica/group/answer-gate');

/** Returns a group that has asked about watermark 2, and has a third slot to apply. */
function waiting(): GatedGroup {
  const group = new GatedGroup();
  group.state.commitWatermark = 2;
  group.serve();
  group.state.commitWatermark = 3;
  group.serve();
  return group;
}

test('T23: a replica finishes its round, and then keeps its state until a quorum confirms it', () => {
  const group = waiting();
  assert.equal([group.serve(), group.appliedWatermark, group.questions], [false, 2, [2]]);
  group.confirmation.isConfirmed = true;
  assert.equal([group.serve(), group.serve(), group.questions], [true, false, [2, 3]]);
});

test('without callers it neither asks nor waits', () => {
  const group = new GatedGroup();
  group.state.commitWatermark = 2;
  assert.equal(
    [group.serve(false), group.serve(false), group.appliedWatermark, group.questions],
    [false, false, 2, []],
  );
});

test('a lost question is repeated, and a futile one gives way to a later watermark', () => {
  const lost = waiting();
  lost.state.tick = 5;
  lost.serve();
  assert.equal(lost.questions, [2, 2]);
  const [outrun, silent] = [waiting(), waiting()];
  outrun.confirmation.isOutrun = true;
  silent.state.tick = 51;
  for (const group of [outrun, silent])
    assert.equal([group.serve(), group.serve(), group.questions.at(-1)], [false, false, 3]);
});

test('a replica is cut off only if it has waited for an election timeout, and hears no leader', () => {
  const isCutOff = (tick: number, hearsLeader: boolean): boolean => {
    const group = new GatedGroup();
    group.state.commitWatermark = 1;
    group.serve();
    group.state.tick = tick;
    group.replica.hearsLeader = hearsLeader;
    group.serve();
    return group.gate.isCutOff;
  };
  assert.equal([isCutOff(50, false), isCutOff(51, true), isCutOff(51, false)], [false, false, true]);
});

test.run();
