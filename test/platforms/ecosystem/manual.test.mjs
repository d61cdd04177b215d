// Runs every example of the adapters page. A comment after console.log is the expected output.
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';

const page = readFileSync('node_modules/synod/src/docs/adapters.md', 'utf8');
const examples = [...page.matchAll(/```js\n(.*?)```/gs)].map(([, text]) => text);

test.each(examples)('example %# runs and prints what it shows', (text) => {
  const program = `const cluster = await (await import('synod/testing')).openTestCluster(), secret = 's'.repeat(32);
${text}
await cluster.close();`;
  const printed = execFileSync(process.execPath, ['--input-type=module', '-e', program], { encoding: 'utf8' });
  expect(printed).toBe([...text.matchAll(/console\.log\(.*\/\/ (.*\n)/g)].map(([, line]) => line).join(''));
});
