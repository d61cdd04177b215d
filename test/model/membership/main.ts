/**
 * `node dist/test/model/membership/main.js [--without=RULE] [--scene=NAME]` searches every scenario completely with all
 * rules, and then prints for each rule the violation that omitting it causes. With `--without`, it prints the shortest
 * path to a violation without that rule.
 */
import { parseArgs } from 'node:util';
import { HOMES, RULES, SCENES } from './rules.ts';
import { search } from './search.ts';

const { values } = parseArgs({ options: { without: { type: 'string' }, scene: { type: 'string' } } });
const titles = values.scene === undefined ? Object.keys(SCENES) : [values.scene];
if (values.without === undefined) {
  for (const title of titles) searchWhole(title);
  for (const rule of Object.keys(RULES)) tell(rule, false);
} else tell(values.without, true);

function searchWhole(title: string): void {
  const found = search(title);
  const { states, depth, arrived, isWhole, violation, trace } = found;
  const verdict = violation !== '' ? 'VIOLATION' : isWhole ? 'no violation' : 'NOT SEARCHED TO THE END';
  console.log(`${title}: ${states} states, depth ${depth}, ${arrived} in the last epoch: ${verdict}`);
  for (const line of [...trace, violation]) if (line !== '') console.log(`  ${line}`);
  if (violation !== '' || !isWhole || arrived === 0) process.exitCode = 1;
}

/** Prints the violation that omitting `rule` causes. None is expected for rule M2, which only saves work. */
function tell(rule: string, isLong: boolean): void {
  const found = search(values.scene ?? HOMES[rule] ?? 'rivals', rule);
  console.log(`without ${rule} (${RULES[rule] ?? 'S10 in the place of M11 and M12'}):`);
  if (isLong) for (const [index, line] of found.trace.entries()) console.log(`  ${index + 1}. ${line}`);
  console.log(`  ${found.violation || 'no violation'} (${found.trace.length} steps, ${found.states} states)`);
  if ((found.violation === '') !== (rule === 'M2')) process.exitCode = 1;
}
