/** Gives the property tests of a file their seed and their time limit. The runner calls it before it loads the file. */
import { randomInt } from 'node:crypto';
import * as fc from 'fast-check';
import { effort } from './effort.ts';

/** Returns the line that names the seed. It must be printed first, because an endless loop cannot be interrupted. */
export function configureProperties(path: string): string {
  const given = process.env['TEST_SEED'];
  const seed = given === undefined ? randomInt(2 ** 31) : Number(given);
  if (!Number.isInteger(seed)) throw new Error(`TEST_SEED must be an integer, not '${given}'.`);
  // The limit is below that of the runner, and also ends the shrinking of a failure, which is then still reported.
  fc.configureGlobal({ seed, interruptAfterTimeLimit: effort(240_000, 540_000), markInterruptAsFailure: true });
  // `--long` would select only the files that use `effort`.
  return ` replay: TEST_SEED=${seed} node dist/test/run.js ${effort('', '--all ')}${path}`;
}
