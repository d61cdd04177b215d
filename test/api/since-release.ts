/** `node dist/test/api/since-release.js COMMIT`: fails if the build lacks something that the release `COMMIT` offered. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { findBreaks, missingLines } from './breaks.ts';
import { OUTPUTS_PATH, observeOutputs } from './outputs.ts';
import { generateReports, ROOT, reportPath, storedReports } from './reports.ts';

const ANNOUNCED = readFileSync(join(ROOT, 'test/api/announced-breaks.txt'), 'utf8').split(/\r?\n/);

const git = (...args: string[]): string => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' });

async function main([release]: readonly string[]): Promise<number> {
  if (release === undefined) {
    console.error('Usage: node dist/test/api/since-release.js COMMIT');
    return 2;
  }
  const commit = git('rev-parse', '--verify', `${release}^{commit}`).trim();
  const released = storedReports((path) => git('show', `${commit}:${path}`));
  const breaks = [
    ...findBreaks(released, await generateReports()),
    ...missingLines(git('show', `${commit}:${OUTPUTS_PATH}`), await observeOutputs()),
  ].filter((line) => !ANNOUNCED.includes(line));
  for (const line of breaks) console.error(line);
  if (breaks.length === 0)
    console.log(`The build offers everything that ${release} did, except for the announced breaks.`);
  else
    console.error(`These changes can break a program of ${release}. See: git diff ${commit} -- '${reportPath('*')}'`);
  return breaks.length === 0 ? 0 : 1;
}

process.exitCode = await main(process.argv.slice(2));
