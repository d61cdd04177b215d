/** Restores, drops, migrations, snapshots and all kinds of calls have the same results, however a disk interrupts them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { playStory } from '../support/cold-stories.ts';
import { effort } from '../support/effort.ts';
import { slowDisk } from '../support/test-pager.ts';

const test = suite('property: stories on cold records');
const STEPS = 100;

for (let seed = 1; seed <= effort(1, 40); seed++)
  test(`seed ${seed}`, () => {
    const disk = slowDisk({
      runBytes: [256, 1024, 32_768][seed % 3],
      memoryBytes: seed % 4 === 3 ? 400_000 : 0,
      waitMs: seed % 8 < 4 ? 0 : 3,
      diskBytes: seed % 5 === 0 ? 600_000 : Infinity,
    });
    assert.equal(playStory(seed, STEPS, disk), playStory(seed, STEPS));
    assert.ok(disk[1].file.reads > 0);
  });

test.run();
