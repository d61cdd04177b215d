/** Compares the indexes of both kv machines with a model, on enough keys for a tree with several levels. */
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { createMachine } from '../../src/machine/kv/builtin.ts';
import { nativeOpener } from '../../src/machine/native-machine.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { effort } from '../support/effort.ts';
import { playerOf, record, scripts } from '../support/kv-index-scripts.ts';

const openNative = nativeOpener(loadNative('auto').binding, 0, 0);

const test = suite('property: kv indexes');

test('ranges, counts and the order of expiry agree with a sorted map', () => {
  fc.assert(
    fc.property(scripts(4000), (steps) => {
      const play = playerOf(createMachine({ groupId: 0, replicaIndex: 0, openNative }));
      const wrong = record(steps).findIndex((call) => Buffer.compare(play(call), call.reply) !== 0);
      assert.is(wrong, -1, 'both machines give the same replies');
    }),
    { numRuns: effort(8, 40) },
  );
});

test.run();
