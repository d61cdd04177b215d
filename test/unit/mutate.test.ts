/** Checks that every mutation still finds its text, because one that does not proves nothing. */
import { readFileSync } from 'node:fs';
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

test.run();
