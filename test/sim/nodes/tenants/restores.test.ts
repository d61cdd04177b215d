/** Takes a tenant back under each fault of `restores.ts`. */
import { suite } from 'uvu';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { FAULTS, LEDGER_SETTINGS, restoreStory } from './restores.ts';

const test = suite('sim nodes: restored partitions');

const SHORT = ['full stop', 'resharding', 'backup of the cluster'];

for (const fault of effort(SHORT, Object.keys(FAULTS)))
  test(`a restored tenant has a state that it once had: ${fault}`, async () => {
    await expectToPass(seedsFrom(1, effort(1, 5)), restoreStory(fault), LEDGER_SETTINGS);
  });

test.run();
