/** `synod tune` prints settings that pass validation. */
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { validateOptions } from '../../../../src/config/index.ts';
import { effort } from '../../../support/effort.ts';
import { runCli } from '../../../support/run-cli.ts';

const test = suite('cli/tune/tune');

/** This test keeps all cores busy for several seconds. */
effort(test.skip, test)(
  'the advised settings are valid, --directory adds the steps to apply them, and the scratch folder is removed',
  async () => {
    const home = mkdtempSync(join(tmpdir(), 'synod-tune-'));
    const small = ['--seconds', '2', '--keys', '1024', '--replicas', '1', '--in-flight', '4'];
    writeFileSync(join(home, 'cluster.json'), JSON.stringify({ shards: 3, logs: 1 }));
    try {
      const { code, stdout, stderr } = await runCli(['tune', ...small, '--json', '--directory', '.'], {
        directory: home,
      });
      assert.is(code, 0, stderr);
      const { best, baseline, size, trials, reasons, apply } = JSON.parse(stdout);
      assert.equal(baseline, { shards: 3, workers: 1 });
      const steps = `shards: ${best.shards}, workers: ${best.workers} and reshard: 'rolling'`;
      assert.match(apply.join('\n'), best.shards === 3 ? 'No data has to move' : steps);
      validateOptions({ ...best, durability: 'memory' });
      assert.ok(size.memoryBytes > 0 && trials.length >= 5 && reasons.length >= 2, stdout);
      assert.not.ok(existsSync(join(home, '.synod-demo')));
    } finally {
      rmSync(home, { recursive: true, force: true });
    }
  },
);

test.run();
