/** Gives property tests their seed, time limit and failure report. The runner calls it before it loads a file. */
import { randomInt } from 'node:crypto';
import * as fc from 'fast-check';
import { effort } from './effort.ts';

// Plugins accumulate, so they are installed once per process. All files of a process have the same effort.
// The limit is below that of the runner, and also ends the shrinking of a failure, which is then still reported.
fc.installGlobalPlugin(fc.interruptAfterTimeLimit(effort(240_000, 540_000), { failOnInterrupt: true }));
// uvu does not print an error's `cause`, so the message must include it.
fc.installGlobalPlugin(fc.defaultReporter({ includeErrorInReport: true }), 'post');

/** Returns the line that names the seed. It must be printed first, because an endless loop cannot be interrupted. */
export function configureProperties(path: string): string {
  const given = process.env['TEST_SEED'];
  const seed = given === undefined ? randomInt(2 ** 31) : Number(given);
  if (!Number.isInteger(seed)) throw new Error(`TEST_SEED must be an integer, not '${given}'.`);
  fc.configureGlobal({ seed });
  // `--long` would select only the files that use `effort`.
  return ` replay: TEST_SEED=${seed} node dist/test/run.js ${effort('', '--all ')}${path}`;
}
