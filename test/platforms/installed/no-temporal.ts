/** Runs tests on conda-forge's Node.js, which is built without `Temporal`. */
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { installCached } from '../../../native/conda-forge.ts';

/** None of these names the global itself. */
const SUITES = ['host/without-temporal', 'cli/commands/backup', 'server/bodies', 'unit/api/codecs/structured'];

const node = join(installCached(['nodejs=26']), 'node');
const type = execFileSync(node, ['--print', 'typeof Temporal'], { encoding: 'utf8' }).trim();
assert.equal(type, 'undefined', 'This build now has Temporal. Pin an earlier one.');
const args = [fileURLToPath(new URL('../../run.js', import.meta.url)), ...SUITES, ...process.argv.slice(2)];
process.exitCode = spawnSync(node, args, { stdio: 'inherit' }).status ?? 1;
