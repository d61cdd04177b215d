/** Tests the adaptive timeout for retrying a request. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RetryTimeout } from '../../../src/base/retry-timeout.ts';

const test = suite('base/retry-timeout');

test('the timeout is twice the last round-trip time, within its bounds', () => {
  const wait = new RetryTimeout(5, 128);
  assert.is(wait.time, 5);
  wait.answered(13);
  assert.equal([wait.time, wait.answerTime], [26, 13]);
  wait.answered(1);
  assert.is(wait.time, 5);
  wait.answered(90);
  assert.is(wait.time, 128);
});

test('the timeout grows with each retry, until a response arrives or a new request starts', () => {
  const wait = new RetryTimeout(5, 128);
  wait.lost();
  wait.lost();
  assert.is(wait.time, 20);
  wait.begin();
  assert.is(wait.time, 5);
  for (let n = 0; n < 2000; n++) wait.lost();
  assert.is(wait.time, 128);
  wait.answered(2);
  assert.is(wait.time, 5);
});

test('a negative round-trip time and inverted bounds are rejected', () => {
  assert.throws(() => new RetryTimeout(5, 128).answered(-1), /must not be negative/);
  assert.throws(() => new RetryTimeout(9, 5), /must not exceed the maximum/);
});

test.run();
