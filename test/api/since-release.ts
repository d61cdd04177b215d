/** `node dist/test/api/since-release.js COMMIT`: fails if the build lacks something that the release `COMMIT` offered. */
import { execFileSync } from 'node:child_process';
import { findBreaks, missingLines } from './breaks.ts';
import { OUTPUTS_PATH, observeOutputs } from './outputs.ts';
import { generateReports, ROOT, reportPath, storedReports } from './reports.ts';

/** Release 0.10 has no reports. Those of its unchanged code were checked in afterwards. */
const RELEASE_WITHOUT_REPORTS = { commit: '9d2940ec', reportsAt: 'f2d1a220' };

/** The differences from the last release that break no program, each with the reason. */
const HARMLESS: Readonly<Record<string, string>> = {};

const git = (...args: string[]): string => execFileSync('git', args, { cwd: ROOT, encoding: 'utf8' });

/** Releases up to 0.11 have no report of outputs. Its first version was generated from a build of 0.11. */
function releasedOutputs(commit: string): string {
  const hasReport = git('ls-tree', commit, OUTPUTS_PATH) !== '';
  const source = hasReport ? commit : git('log', '-1', '--diff-filter=A', '--format=%H', '--', OUTPUTS_PATH).trim();
  return git('show', `${source}:${OUTPUTS_PATH}`);
}

async function main([release]: readonly string[]): Promise<number> {
  if (release === undefined) {
    console.error('Usage: node dist/test/api/since-release.js COMMIT');
    return 2;
  }
  const commit = git('rev-parse', '--verify', `${release}^{commit}`).trim();
  const source = commit.startsWith(RELEASE_WITHOUT_REPORTS.commit) ? RELEASE_WITHOUT_REPORTS.reportsAt : commit;
  const released = storedReports((path) => git('show', `${source}:${path}`));
  const breaks = [
    ...findBreaks(released, await generateReports()),
    ...missingLines(releasedOutputs(commit), await observeOutputs()),
  ].filter((line) => !Object.hasOwn(HARMLESS, line));
  for (const line of breaks) console.error(line);
  if (breaks.length === 0) console.log(`The build offers everything that ${release} did.`);
  else
    console.error(`These changes can break a program of ${release}. See: git diff ${source} -- '${reportPath('*')}'`);
  return breaks.length === 0 ? 0 : 1;
}

process.exitCode = await main(process.argv.slice(2));
