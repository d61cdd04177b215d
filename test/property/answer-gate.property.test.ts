/** An answer gate under any order of commits, confirmations, ticks and snapshots. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { GatedGroup } from '../support/gated-group.ts';

const test = suite('property answer gate');
const event = fc.constantFrom('commit', 'commit', 'confirm', 'outrun', 'ticks', 'snapshot', 'serve', 'serve', 'idle');

test('T23: only a confirmed state is answered from, and a growing log does not starve the callers', async () => {
  const property = fc.property(fc.array(event, { size: 'medium' }), (events) => {
    const group = new GatedGroup();
    const { state, confirmation, questions } = group;
    const confirmed = new Set([0]);
    const confirm = (): void => {
      confirmation.isConfirmed = true;
      confirmed.add(questions.at(-1) ?? 0);
    };
    for (const one of events) {
      if (one === 'commit') state.commitWatermark += 1;
      else if (one === 'confirm') confirm();
      else if (one === 'outrun') confirmation.isOutrun = true;
      else if (one === 'ticks') state.tick += 20;
      else if (one === 'snapshot') group.appliedWatermark = state.commitWatermark += 3;
      else if (group.serve(one === 'serve')) assert.ok(confirmed.has(group.appliedWatermark));
    }
    for (let left = events.length + 3; !group.serve(); left--) {
      assert.ok(left > 0, 'the callers are never answered');
      state.commitWatermark += 2;
      confirm();
    }
  });
  await fc.assert(property);
});

test.run();
