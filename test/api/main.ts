/** `npm run api`: rewrites the reports of the public API, and the generated parts of the manual's reference. */
import { writeFileSync } from 'node:fs';
import { generateReference } from './reference.ts';
import { generateReports } from './reports.ts';

for (const [path, text] of [...(await generateReports()), ...(await generateReference())]) writeFileSync(path, text);
console.log('Updated the reports and the reference. Review them with `git diff test/api src/docs`.');
