import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { suite } from 'uvu';
import { packageRoot } from '../../../../src/platform/module-url.ts';
import { checkReconnection } from '../../../support/event-page.ts';

const test = suite('server/dashboard/source');

test('the dashboard reports a failed or silent stream, and reconnects', () => {
  const source = readFileSync(join(packageRoot(), 'dist/src/server/dashboard/source.js'), 'utf8');
  let isGone = false;
  const listener = { overview: () => (isGone = false), gone: () => (isGone = true) };
  checkReconnection(`${source.replace(/^export /gm, '')}\nopen(page);`, { page: listener }, () => isGone);
});

test.run();
