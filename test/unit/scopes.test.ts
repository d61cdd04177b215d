/** The lists of test files name files that exist, and no file falls out of every run. */
import { existsSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LONG_IN_CI, LONG_STORIES, NOT_IN_CI } from '../long-stories.ts';
import { isLong } from '../scopes.ts';

const test = suite('scopes');

test('every listed file exists', () => {
  for (const path of [...LONG_STORIES, ...NOT_IN_CI, ...LONG_IN_CI])
    assert.ok(existsSync(new URL(`../../../test/${path.replace(/\.js$/, '.ts')}`, import.meta.url)), path);
});

test('CI leaves out only long files, which the release check runs', () => {
  for (const path of NOT_IN_CI) assert.ok(isLong(path) && !LONG_IN_CI.includes(path), path);
});

test.run();
