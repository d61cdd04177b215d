import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { stepsOf } from '../../../../src/machine/hosting/restore-steps.ts';

const test = suite('machine/hosting/restore-steps');

test('stepsOf steps through an iterable, rejects a promise and ignores any other return value', () => {
  assert.is([...stepsOf([1, 2, 3])].length, 3);
  assert.throws(() => [...stepsOf(Promise.resolve())], /restore is async/);
  for (const returned of [undefined, null, true, {}]) assert.is([...stepsOf(returned)].length, 0);
});

test.run();
