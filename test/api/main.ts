/** `npm run api`: rewrites the reports of the public API, and the generated parts of the manual's reference. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { OUTPUTS_PATH, observeOutputs } from './outputs.ts';
import { generateReference } from './reference.ts';
import { generateReports, ROOT, reportPath } from './reports.ts';

for (const [name, text] of Object.entries(await generateReports())) writeFileSync(join(ROOT, reportPath(name)), text);
writeFileSync(join(ROOT, OUTPUTS_PATH), await observeOutputs());
for (const [path, text] of await generateReference()) writeFileSync(path, text);
console.log('Updated the reports and the reference. Review them with `git diff test/api src/docs`.');
