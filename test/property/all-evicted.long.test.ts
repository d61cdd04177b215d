/** The suites of the store and of machines also pass with every record on disk (support/all-evicted). */
import { spawnSync } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../support/effort.ts';

const test = suite('property: all evicted');
const PRELOAD = new URL('../support/all-evicted.js', import.meta.url).href;
const unit = (...names: string[]): string[] => names.map((name) => `unit/machine/${name}`);

const IN_CI = unit(
  ...['kv/machine', 'kv/range', 'kv/transaction', 'kv/version-4', 'timers', 'messages/messaging'],
  ...['hosting/request-records', 'hosting/late-copies', 'store-backed/atomic', 'indexes/query-indexes'],
);
const OTHERS = [
  ...unit('kv/image', 'kv/version-3', 'kv/history', 'kv/idempotency', 'kv/direct-access', 'kv/downtime'),
  ...unit('partition-restores', 'paced-restores', 'restored-jobs', 'late-timers', 'timer-dates'),
  ...unit('messages/results', 'messages/backlog', 'messages/scopes', 'messages/failed-timers'),
  ...unit('store-backed/nested-calls', 'store-backed/stored-range', 'store-backed/store-transaction'),
  ...['kv-upgraded', 'kv-cursor', 'store-model', 'index-queries', 'indexes', 'nested-calls'].map(
    (name) => `property/${name}.property`,
  ),
];

for (const file of [...IN_CI, ...effort([], OTHERS)])
  test(file, () => {
    const path = fileURLToPath(new URL(`../${file}.test.js`, import.meta.url));
    const env = { ...process.env, TEST_EFFORT: undefined };
    const { status, stdout, stderr } = spawnSync(process.execPath, ['--import', PRELOAD, path], {
      encoding: 'utf8',
      env,
    });
    assert.ok(status === 0 && stdout.includes('Passed:'), stdout + stderr);
  });

test.run();
