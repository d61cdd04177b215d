/** Tests the throttling of repeated log messages. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LogThrottle } from '../../../src/base/log-throttle.ts';

const test = suite('base/log-throttle');

test('the same message is logged again after five seconds', () => {
  let now = 0;
  const recent = new LogThrottle(() => now);
  assert.equal([recent.shouldLog('a'), recent.shouldLog('a'), recent.shouldLog('b')], [true, false, true]);
  now = 4999;
  assert.not.ok(recent.shouldLog('a'));
  now = 5000;
  assert.ok(recent.shouldLog('a'));
});

test('beyond 256 distinct messages, all further ones share one throttle', () => {
  const recent = new LogThrottle(() => 0);
  for (let index = 0; index < 256; index++) assert.ok(recent.shouldLog(`${index}`));
  assert.equal([recent.shouldLog('x'), recent.shouldLog('y'), recent.shouldLog('3')], [true, false, false]);
});

test.run();
