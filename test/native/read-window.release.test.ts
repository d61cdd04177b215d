/** Runs read-window-stress.cc under ThreadSanitizer: no data race, no half slot and no stale value (W1 to W3). */
import { spawnSync } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { hasSanitizers, withSanitized } from './sanitizers.ts';

const test = suite('native: read window');
const sanitized = hasSanitizers('thread') ? test : test.skip;

sanitized('readers see complete, current slots without a data race while replicas apply, snapshot and restart', () => {
  withSanitized('read-window-stress.cc', 'thread', (program) => {
    const run = spawnSync(program, { encoding: 'utf8', timeout: 300_000 });
    assert.is(run.status, 0, run.stderr);
    assert.ok(Number(run.stdout) > 0, 'the readers got in');
  });
});

test.run();
