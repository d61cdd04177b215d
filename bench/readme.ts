/** Prints the table of the README from the files of `--save` that the command line names. */
import { readmeTable } from './report/readme-table.ts';
import { onePerCase, readRun } from './report/saved-run.ts';

try {
  console.log(readmeTable(onePerCase(process.argv.slice(2).flatMap((path) => readRun(path)))).join('\n'));
} catch (error) {
  console.error((error as Error).message);
  process.exitCode = 2;
}
