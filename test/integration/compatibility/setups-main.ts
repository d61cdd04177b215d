/**
 * `npm run verify -- setups [--from PATH]… [--to PATH] [WORD…]`: runs the deployments of setups.ts on the earlier releases
 * that are built in the paths of `--from`, and on this one or that of `--to`. Words select setups by their name. Exits
 * with 1 if a setup does not serve on the later release, and calls that a regression if it served on an earlier one.
 */
import { existsSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { THIS_CHECKOUT } from './concurrent-stage.ts';
import { findFailure, SETUPS } from './setups.ts';

const { values, positionals: words } = parseArgs({
  allowPositionals: true,
  options: { from: { type: 'string', multiple: true, default: [] }, to: { type: 'string', default: THIS_CHECKOUT } },
});
const checkouts = [...values.from, values.to].map((path) => resolve(path));
for (const checkout of checkouts)
  if (!existsSync(join(checkout, 'dist/src/cli/main.js')))
    throw new Error(`${checkout} has no built release. Run npm ci there.`);

let [passed, failed] = [0, 0];
for (const name of Object.keys(SETUPS)) {
  if (words.length > 0 && !words.some((word) => name.includes(word))) continue;
  console.log(name);
  const failures: (string | undefined)[] = [];
  for (const checkout of checkouts) {
    failures.push(await findFailure(name, checkout));
    console.log(`  ${basename(checkout)}: ${failures.at(-1) ?? 'serves'}`);
  }
  if (failures.at(-1) === undefined) passed += 1;
  else {
    failed += 1;
    console.log(failures.includes(undefined) ? '  REGRESSION' : '  FAILED, also on the earlier releases');
  }
}
console.log(`${passed} passed, ${failed} failed`);
process.exitCode = passed > 0 && failed === 0 ? 0 : 1;
