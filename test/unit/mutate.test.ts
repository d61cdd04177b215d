/** Checks that every mutation still finds its text and its tests. */
import { readdirSync, readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { EVERY_MUTATION } from '../mutate/every-mutation.ts';

const test = suite('mutate');

test('the text of every mutation occurs exactly once in its compiled file', () => {
  const stale = EVERY_MUTATION.filter(({ file, find }) => {
    const text = readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
    return text.split(find).length !== 2;
  });
  assert.equal(
    stale.map(({ file, why }) => `${file}: ${why}`),
    [],
  );
});

test('every test that a mutation names exists', () => {
  const files = readdirSync(new URL('..', import.meta.url), { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.js'))
    .map((file) => file.replaceAll('\\', '/'));
  const named = new Set(EVERY_MUTATION.flatMap(({ killers }) => killers));
  assert.equal(
    [...named].filter((part) => part !== 'sim' && !files.some((file) => file.includes(part))),
    [],
  );
});

test.run();
