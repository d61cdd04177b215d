/** News are told once, then not for a while; a flood of different ones shares a place. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Recent } from '../../../src/base/log-throttle.ts';

const test = suite('base/log-throttle');

test('the same is news again after five seconds', () => {
  let now = 0;
  const recent = new Recent(() => now);
  assert.equal([recent.isNews('a'), recent.isNews('a'), recent.isNews('b')], [true, false, true]);
  now = 4999;
  assert.not.ok(recent.isNews('a'));
  now = 5000;
  assert.ok(recent.isNews('a'));
});

test('beyond 256 remembered ones all others are one', () => {
  const recent = new Recent(() => 0);
  for (let index = 0; index < 256; index++) assert.ok(recent.isNews(`${index}`));
  assert.equal([recent.isNews('x'), recent.isNews('y'), recent.isNews('3')], [true, false, false]);
});

test.run();
