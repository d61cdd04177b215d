import { spawnSync } from 'node:child_process';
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

const INDEX = new URL('../../../src/index.js', import.meta.url).href;

test('a Node.js environment passes the check', () => {
  assert.is(environmentProblem(globalThis), undefined);
});

test('a missing TextEncoder or numeric timers produce a message that names the setting to change', () => {
  const timers = { setTimeout: () => 1, clearTimeout: () => {} } as unknown as typeof globalThis;
  assert.match(environmentProblem({ ...timers, TextEncoder }) ?? '', /testEnvironment: 'node'/);
  const { setTimeout, clearTimeout } = globalThis;
  assert.match(environmentProblem({ setTimeout, clearTimeout }) ?? '', /testEnvironment: 'node'/);
});

test('the package reports a browser environment before anything else fails', () => {
  // Jest takes TextEncoder only from the program. Node's own modules need it, so it goes after they are loaded.
  const program = `require('node:http').WebSocket; delete globalThis.TextEncoder; import('${INDEX}').catch((error) => console.log(error.message));`;
  assert.match(
    spawnSync(process.execPath, ['-e', program], { encoding: 'utf8' }).stdout,
    /^Synod needs a Node.js environment/,
  );
});

test.run();
