/** The entry point that programs import. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';

const test = suite('client/recipes/index');

test('synod/recipes exports every recipe', async () => {
  const name = 'synod/recipes';
  const recipes = (await import(name)) as Record<string, unknown>;
  const expected = ['barrier', 'election', 'liveConfig', 'lock', 'queue', 'rateLimiter', 'schedule'];
  assert.equal(Object.keys(recipes).sort(), expected);
});

test.run();
