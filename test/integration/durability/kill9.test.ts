/** Kills a loaded cluster a few times. `npm run verify -- kill9` does so hundreds of times. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../support/effort.ts';
import { killAgainAndAgain } from './kill9.ts';

const KILLS = effort(1, 5);

const test = suite('integration/durability/kill9');

test('repeated kill -9 under load loses no acknowledged command and applies none twice', async () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-kill9-'));
  try {
    const seed = Math.floor(Math.random() * 2 ** 31);
    const report = await killAgainAndAgain({
      directory: join(home, 'data'),
      kills: KILLS,
      seed,
      durability: 'auto',
      snapshotLogBytes: 1 << 25,
    });
    assert.equal(report.violations, [], `npm run verify -- kill9 --kills ${KILLS} --seed ${seed}`);
    assert.is(report.kills, KILLS);
    assert.ok(report.acknowledged > 0, 'something was acknowledged');
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test.run();
