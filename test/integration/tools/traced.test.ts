/** The module for file tracers names what Synod loads at run time. `npm run verify -- installed` runs real tracers. */
import { readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const read = (path: string): string => readFileSync(new URL(`../../../../${path}`, import.meta.url), 'utf8');

const test = suite('.build/traced');

test('every dependency has a static import', () => {
  const imported = [...read('dist/joined/traced.js').matchAll(/^import '([^.].*)';$/gm)].map(([, name]) => name);
  const dependencies = Object.keys(JSON.parse(read('package.json')).dependencies);
  assert.equal(imported, ['temporal-polyfill/full', ...dependencies]);
});

test.run();
