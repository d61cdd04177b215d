/**
 * `node dist/test/model/copies/main.js [--without=RULE] [--scene=NAME]` searches every scenario completely with all
 * rules, and then prints for each rule the violation that omitting it causes. With `--without`, it prints the shortest
 * path to a violation without that rule.
 */
import { parseArgs } from 'node:util';
import { HOMES, RULES, SCENES } from './rules.ts';
import { search } from './search.ts';

const { values } = parseArgs({ options: { without: { type: 'string' }, scene: { type: 'string' } } });

for (const title of values.scene === undefined ? Object.keys(SCENES) : [values.scene]) {
  if (values.without !== undefined) break;
  const { states, arrived, isWhole, violation, trace } = search(title);
  const verdict = violation !== '' ? 'VIOLATION' : isWhole ? 'no violation' : 'NOT SEARCHED TO THE END';
  console.log(`${title} (${SCENES[title].about}): ${states} states, ${arrived} arrived: ${verdict}`);
  for (const line of [...trace, violation]) if (line !== '') console.log(`  ${line}`);
  if (violation !== '' || !isWhole || arrived === 0) process.exitCode = 1;
}
for (const rule of values.without === undefined ? Object.keys(RULES) : [values.without]) {
  const { violation, trace, states } = search(values.scene ?? HOMES[rule], rule);
  console.log(`without ${rule} (${RULES[rule]}):`);
  if (values.without !== undefined) for (const [index, line] of trace.entries()) console.log(`  ${index + 1}. ${line}`);
  console.log(`  ${violation || 'no violation'} (${trace.length} steps, ${states} states)`);
  if (violation === '') process.exitCode = 1;
}
