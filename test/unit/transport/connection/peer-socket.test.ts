/** What addresses and errors of sockets mean. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { describeError, reasonOfError } from '../../../../src/transport/connection/peer-socket.ts';

const test = suite('transport/connection/peer-socket');

const error = (code: string): Error => Object.assign(new Error('what happened'), { code });

test('certificate errors are distinguished from network errors', () => {
  for (const code of [
    'DEPTH_ZERO_SELF_SIGNED_CERT',
    'CERT_HAS_EXPIRED',
    'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
    'ERR_SSL_WRONG_VERSION_NUMBER',
    'ERR_TLS_CERT_ALTNAME_INVALID',
    'CERT_REVOKED',
    'INVALID_PURPOSE',
    'SELF_SIGNED_CERT_IN_CHAIN',
  ]) {
    assert.is(reasonOfError(error(code)), 'certificate', code);
  }
  for (const code of ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'EHOSTUNREACH', 'ETIMEDOUT']) {
    assert.is(reasonOfError(error(code)), 'unreachable', code);
  }
  for (const code of ['ECONNRESET', 'EPIPE']) assert.is(reasonOfError(error(code)), 'closed', code);
  assert.is(reasonOfError('text'), 'closed');
});

test('an error description includes the code and the message', () => {
  assert.is(describeError(error('EPIPE')), 'EPIPE: what happened');
  assert.is(describeError(new Error('plain')), 'plain');
  assert.is(
    describeError(Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })),
    'connect ECONNREFUSED',
  );
});

test.run();
