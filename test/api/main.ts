/** `npm run api`: rewrites the reports of the public API. */
import { writeFileSync } from 'node:fs';
import { generateReports } from './reports.ts';

for (const [path, text] of await generateReports()) writeFileSync(path, text);
console.log('Updated the reports. Review them with `git diff test/api`.');
