/**
 * `npm run verify -- compare --from PATH [--to PATH] [--seed N] [--seeds N]`: runs the same concurrent programs on an
 * earlier release that is built in PATH, and on this one or that of `--to`. Exits with 1 if the later one breaks an
 * invariant, fails in another way, or runs the callers' functions much more often. It also compares how
 * calls with wrong arguments end, and runs the machines of each release on the engine of the other.
 */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { observeRelease, THIS_CHECKOUT } from './concurrent-stage.ts';
import { FOREIGN_PROGRAMS, runForeignMachine } from './foreign-machines.ts';
import type { Observation } from './observation.ts';
import { faultsOf, observeWrongArguments } from './wrong-arguments.ts';

const { values } = parseArgs({
  options: {
    from: { type: 'string', default: '../synod-before' },
    to: { type: 'string', default: THIS_CHECKOUT },
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '3' },
  },
});
const endings = await observeWrongArguments(resolve(values.to));
const faults = faultsOf(endings, await observeWrongArguments(resolve(values.from)));
console.log(`wrong arguments (${endings.size} calls)`);
for (const text of faults) console.log(`  REGRESSION: ${text}`);
let [passed, failed] = faults.length === 0 ? [1, 0] : [0, 1];
for (const [engine, machine] of [
  [values.to, values.from],
  [values.from, values.to],
])
  for (const program of FOREIGN_PROGRAMS) {
    console.log(`${program} of ${machine}, on the engine of ${engine}`);
    try {
      await runForeignMachine(program, resolve(engine), resolve(machine));
      passed += 1;
    } catch (error) {
      console.log('  REGRESSION:', error);
      failed += 1;
    }
  }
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
