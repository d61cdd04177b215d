/** Prints the table of the README from the files of `--save` that the command line names. */
import { readmeTable } from './report/readme-table.ts';
import { onePerCase, readRun } from './report/saved-run.ts';

try {
  console.log(readmeTable(onePerCase((await Promise.all(process.argv.slice(2).map(readRun))).flat())).join('\n'));
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 2;
}
