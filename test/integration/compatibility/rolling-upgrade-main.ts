/**
 * `npm run verify -- upgrade --from PATH [--rtt MS] [--machine KIND]`: a rolling upgrade under load from an
 * earlier release that is built in PATH, and the way back. By default it runs with the store alone, and with each kind of
 * user's machine. The kinds `sharded`, `structured` and `partitioned` rely on the old rules (support/habits-14). `--rtt` is the
 * round trip between the nodes. Without it, the first three begin with the first writes to unused shards (first-writes.ts).
 * Exits with 1 if an acknowledged write is missing, or if a lock, queue, lease or cursor misbehaved.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { checkFirstWrites } from './first-writes.ts';
import { loadRelease } from './release-api.ts';
import { upgradeUnderLoad } from './rolling-upgrade.ts';

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '../synod-before' },
    rtt: { type: 'string', default: '0' },
    machine: { type: 'string' },
  },
});
const machines = ([undefined, 'plain', 'store', 'sharded', 'structured', 'partitioned'] as const).filter(
  (kind) => values.machine === undefined || values.machine === (kind ?? 'none'),
);
if (machines.length === 0)
  throw new Error(
    `Invalid --machine: expected none, plain, store, sharded, structured or partitioned, got '${values.machine}'.`,
  );
for (const machine of machines) {
  console.log(machine === undefined ? 'with the store alone' : `with a user's machine of the kind '${machine}'`);
  const directory = mkdtempSync(join(tmpdir(), 'synod-upgrade-'));
  if (values.rtt === '0' && (machine === undefined || machine === 'plain' || machine === 'store'))
    console.log(await checkFirstWrites(resolve(values.from), join(directory, 'first'), machine));
  const { acknowledged, silentMs, lost, recipeFaults } = await upgradeUnderLoad({
    earlier: resolve(values.from, 'dist/src/cli/main.js'),
    earlierApi: await loadRelease(resolve(values.from)),
    directory,
    machine,
    roundTripMs: Number(values.rtt),
    onStep: (text) => console.log(text),
  });
  console.log(`${acknowledged} commands acknowledged, ${lost.length} lost; the longest pause was ${silentMs} ms`);
  for (const text of lost.slice(0, 10)) console.log(`lost: ${text}`);
  for (const text of recipeFaults.slice(0, 10)) console.log(`recipes: ${text}`);
  rmSync(directory, { recursive: true });
  if (lost.length + recipeFaults.length > 0) process.exitCode = 1;
}
