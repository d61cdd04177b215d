/** The exit code and the printed form of each kind of error. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ERROR_CODES, type ErrorCode, SynodError } from '../../../../src/base/errors.ts';
import { describeError, EXIT_CODES, exitCodeOf } from '../../../../src/cli/args/exit-codes.ts';
import { DirectoryError, FlagError } from '../../../../src/cli/args/flags.ts';

const test = suite('cli/args/exit-codes');

const codeOf = (code: ErrorCode): number => exitCodeOf(new SynodError(code, ''));

test('usage errors, retryable errors, unknown outcomes and other failures get different exit codes', () => {
  assert.is(exitCodeOf(new FlagError('--x', 'unknown')), 2);
  assert.is(codeOf('ERR_SYNOD_CONFIG'), 2);
  assert.is(codeOf('ERR_SYNOD_NO_LEADER'), 3);
  assert.is(codeOf('ERR_SYNOD_TIMEOUT'), 3);
  assert.is(codeOf('ERR_SYNOD_OUTCOME_UNKNOWN'), 4);
  assert.is(codeOf('ERR_SYNOD_MACHINE_FAILED'), 1);
  assert.is(exitCodeOf(new Error('bug')), 1);
});

test('every exit code has a description', () => {
  for (const code of Object.keys(ERROR_CODES))
    assert.ok(exitCodeOf(new SynodError(code as ErrorCode, '')) in EXIT_CODES);
});

test('an error is formatted as one line of text or as one JSON object', () => {
  const error = new SynodError('ERR_SYNOD_NO_LEADER', 'Try again.');
  assert.is(describeError(error, false), 'synod: ERR_SYNOD_NO_LEADER: Try again.');
  assert.equal(JSON.parse(describeError(error, true)), {
    error: { code: 'ERR_SYNOD_NO_LEADER', message: 'Try again.', retryable: true },
  });
  assert.is(describeError(new FlagError('--x', 'unknown flag'), false), 'synod: --x: unknown flag');
  assert.is(JSON.parse(describeError(new FlagError('--x', 'unknown flag'), true)).error.code, 'ERR_SYNOD_CONFIG');
  assert.match(describeError(new Error('bug'), false), /bug[\s\S]*at /);
});

test('an unusable scratch directory is a usage error, and is reported without a stack trace', () => {
  assert.is(exitCodeOf(new DirectoryError('in use')), 2);
  assert.is(describeError(new DirectoryError('in use'), false), 'synod: in use');
});

test("users' text in an error neither controls the terminal nor begins a line, but Synod's own lines stay", () => {
  const text = 'a\u202e\x9b\nsynod: ok';
  const refusal = new SynodError('ERR_SYNOD_REJECTED', text);
  assert.is(describeError(refusal, false), 'synod: ERR_SYNOD_REJECTED: a\\u202e\\u009b\\nsynod: ok');
  assert.match(describeError(refusal, true), /^[ -~]+$/);
  assert.is(JSON.parse(describeError(refusal, true)).error.message, text);
  for (const error of [new SynodError('ERR_SYNOD_CONFIG', text), new FlagError('--x', text), new Error(text)])
    assert.match(describeError(error, false), 'a\\u202e\\u009b\nsynod: ok');
});

test.run();
