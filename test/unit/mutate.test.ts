/** Checks that every mutation still finds its text, and names tests that CI runs. */
import { readdirSync, readFileSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { EVERY_MUTATION } from '../mutate/every-mutation.ts';
import { SIM } from '../mutate/mutation.ts';
import { isInScope } from '../scopes.ts';

const test = suite('mutate');

test('the text of every mutation occurs exactly once in its compiled file', () => {
  const read = (file: string): string => readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8');
  const stale = EVERY_MUTATION.filter(({ file, find }) => {
    // The build leaves only an import of its bundle in an entry point. `npm run mutate` compiles that file again.
    const compiled = read(file);
    const text = compiled.includes(`/joined/${file}`) ? read(`joined/${file}`) : compiled;
    return text.split(find).length !== 2;
  });
  assert.equal(
    stale.map(({ file, why }) => `${file}: ${why}`),
    [],
  );
});

const FILES = readdirSync(new URL('..', import.meta.url), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.js'))
  .map((file) => file.replaceAll('\\', '/'));

const unmatched = (parts: readonly string[], files: readonly string[]): string[] =>
  [...new Set(parts)].filter((part) => !files.some((file) => file.includes(part)));

test('every mutation names a test, and CI runs every test that is named', () => {
  assert.equal(
    EVERY_MUTATION.filter(({ killers }) => killers.length === 0 || killers.includes(SIM[0])),
    [],
  );
  const inCi = FILES.filter((file) => isInScope(file, 'ci'));
  assert.equal(
    unmatched(
      EVERY_MUTATION.flatMap(({ killers }) => killers),
      inCi,
    ),
    [],
  );
});

test('every search that a mutation names exists', () => {
  assert.equal(
    unmatched(
      EVERY_MUTATION.flatMap(({ searches = [] }) => searches),
      [...FILES, ...SIM],
    ),
    [],
  );
});

test.run();
