/** A trial runs real commands and leaves nothing behind. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { runTrial } from '../../../../src/cli/tune/trial.ts';

const test = suite('cli/tune/trial');

test('a trial measures throughput and the size of the state, and removes its logs', async () => {
  const home = mkdtempSync(join(tmpdir(), 'synod-trial-'));
  try {
    const load = { replicas: 1, payload: 64, keys: 1024, inFlight: 256, durability: 'auto' } as const;
    const tuning = { shards: 2, workers: 1, windowSlots: 64, batchBytes: 32_768 };
    const { perSecond, p50Ms, p99Ms, bytesPerKey } = await runTrial(tuning, load, join(home, 'trial'), 100, true);
    assert.ok(perSecond > 0 && p99Ms >= p50Ms);
    assert.ok(bytesPerKey !== null && bytesPerKey >= 16, String(bytesPerKey));
    assert.not.ok(existsSync(join(home, 'trial')));
  } finally {
    rmSync(home, { recursive: true, force: true });
  }
});

test.run();
