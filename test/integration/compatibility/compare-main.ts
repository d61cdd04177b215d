/**
 * `npm run verify -- compare --from PATH [--to PATH] [--seed N] [--seeds N]`: runs the same concurrent programs on an
 * earlier release that is built in PATH, and on this one or that of `--to`. Exits with 1 if the later one breaks an
 * invariant, fails in another way, or runs the callers' functions much more often.
 */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { observeRelease, THIS_CHECKOUT } from './concurrent-stage.ts';
import type { Observation } from './observation.ts';

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '../synod-before' },
    to: { type: 'string', default: THIS_CHECKOUT },
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '3' },
  },
});
let [passed, failed] = [0, 0];
for (let seed = Number(values.seed); seed < Number(values.seed) + Number(values.seeds); seed++) {
  const earlier = await observeRelease(resolve(values.from), seed);
  for (const [name, later] of await observeRelease(resolve(values.to), seed)) {
    const regressions = later.regressionsFrom(earlier.get(name) as Observation);
    console.log(`${name} (seed ${seed})\n  earlier: ${earlier.get(name)}\n  later:   ${later}`);
    for (const text of regressions) console.log(`  REGRESSION: ${text}`);
    if (regressions.length === 0) passed += 1;
    else failed += 1;
  }
}
console.log(`${passed} passed, ${failed} failed`);
process.exitCode = passed > 0 && failed === 0 ? 0 : 1;
