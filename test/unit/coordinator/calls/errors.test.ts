/** What a handle refuses calls with. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { asRetryable, SynodError } from '../../../../src/base/errors.ts';
import { closed, publishedBefore, unknown } from '../../../../src/coordinator/calls/errors.ts';
import { tooLarge } from '../../../../src/wire/command-size.ts';

const test = suite('coordinator/calls/errors');

test('each error has its code and names the relevant values', () => {
  assert.equal(
    [closed(), tooLarge(9, 8), unknown('session')].map(({ code }) => code),
    ['ERR_SYNOD_CLOSED', 'ERR_SYNOD_PAYLOAD_TOO_LARGE', 'ERR_SYNOD_OUTCOME_UNKNOWN'],
  );
  assert.match(tooLarge(9, 8).message, /9 bytes.*\(8\).*raise the setting/);
  for (const error of [tooLarge(undefined, 2 ** 20), tooLarge(2 ** 21, 8)])
    assert.match(error.message, /\)\. No setting allows more/);
  assert.match(unknown('session').message, /session .* may or may not/);
});

test('a command that was published before a failure is never reported as retryable', () => {
  const log = new SynodError('ERR_SYNOD_LOG_FAILED', 'The log of shard 3 failed.');
  const told = publishedBefore(log);
  assert.equal([told.code, told.retryable, told.cause], ['ERR_SYNOD_OUTCOME_UNKNOWN', false, log]);
  assert.match(told.message, /may or may not take effect.*shard 3/);
  const machine = new SynodError('ERR_SYNOD_MACHINE_FAILED', 'It threw.');
  assert.is(publishedBefore(machine), machine);
  assert.is(publishedBefore(asRetryable(machine)).code, 'ERR_SYNOD_OUTCOME_UNKNOWN');
  for (const code of ['ERR_SYNOD_NONDETERMINISTIC', 'ERR_SYNOD_FORKED', 'ERR_SYNOD_INVARIANT'] as const)
    assert.is(publishedBefore(new SynodError(code, 'It stopped.')).code, 'ERR_SYNOD_OUTCOME_UNKNOWN');
});

test.run();
