import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ERROR_CODES, type ErrorCode, environmentProblem, SynodError } from '../../../src/base/errors.ts';

const test = suite('base/errors');

test('an error has name, code, message, cause and the retryable flag of its code', () => {
  const cause = new Error('EIO');
  const error = new SynodError('ERR_SYNOD_LOG_FAILED', 'restart the replica', { cause });
  assert.instance(error, Error);
  assert.is(error.name, 'SynodError');
  assert.is(error.code, 'ERR_SYNOD_LOG_FAILED');
  assert.is(error.message, 'restart the replica');
  assert.is(error.cause, cause);
  assert.is(error.retryable, true);
  assert.is(new SynodError('ERR_SYNOD_CLOSED', '').retryable, false);
});

test('instanceof accepts an error from another copy of the package, but no other error', () => {
  const twin = Object.assign(new Error('x'), { name: 'SynodError', code: 'ERR_SYNOD_CLOSED', retryable: false });
  assert.instance(twin, SynodError);
  for (const other of [new Error('x'), { ...twin }, undefined]) assert.not.instance(other, SynodError);
});

test('every code has the prefix and says whether trying again can help', () => {
  for (const [code, { retryable }] of Object.entries(ERROR_CODES)) {
    assert.match(code, /^ERR_SYNOD_[A-Z_]+$/);
    assert.type(retryable, 'boolean');
    assert.is(new SynodError(code as ErrorCode, '').retryable, retryable);
  }
});

test('an unknown outcome is never retryable: the command may have taken effect', () => {
  assert.is(ERROR_CODES.ERR_SYNOD_OUTCOME_UNKNOWN.retryable, false);
  assert.is(ERROR_CODES.ERR_SYNOD_SESSION_EXPIRED.retryable, false);
});

test('a Node.js environment passes the check', () => {
  assert.is(environmentProblem(globalThis), undefined);
});

test('a missing TextEncoder or numeric timers produce a message that names the setting to change', () => {
  const timers = { setTimeout: () => 1, clearTimeout: () => {} } as unknown as typeof globalThis;
  assert.match(environmentProblem({ ...timers, TextEncoder }) ?? '', /testEnvironment: 'node'/);
  const { setTimeout, clearTimeout } = globalThis;
  assert.match(environmentProblem({ setTimeout, clearTimeout }) ?? '', /testEnvironment: 'node'/);
});

test.run();
