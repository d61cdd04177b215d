/** What a call may bring, whoever made it. */
import { runInNewContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CallOptions } from '../../../../src/api/options.ts';
import {
  invalidOption,
  resolveTimeout,
  validateCallOptions,
  validatePayload,
} from '../../../../src/coordinator/calls/validate.ts';
import { codeThrown } from '../../../support/error-codes.ts';

const test = suite('coordinator/calls/validate');

test('a Uint8Array from another realm and a Buffer are valid payloads', () => {
  for (const bytes of [runInNewContext('Uint8Array.of(1, 2)'), Buffer.of(1), new Uint8Array(0)])
    assert.is(validatePayload(bytes, 2), undefined);
});

test('other payloads are rejected, and the error shows the value', () => {
  const gone = Uint8Array.of(1, 2, 3, 4);
  structuredClone(gone, { transfer: [gone.buffer] });
  const lookalike = Object.create(Uint8Array.prototype) as Uint8Array;
  for (const bytes of [undefined, null, 'text', [1], new ArrayBuffer(4), new Uint16Array(2), 3n, lookalike, gone])
    assert.is(validatePayload(bytes, 8)?.code, 'ERR_SYNOD_CONFIG');
  assert.match(validatePayload('text', 8)!.message, /'text'/);
  assert.match(validatePayload(gone, 8)!.message, /transferred/);
  assert.is(validatePayload(new Uint8Array(9), 8)?.code, 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
});

test('a timeout must be a number, and a signal an AbortSignal', () => {
  const { signal } = new AbortController();
  for (const options of [{}, null, { timeout: null, signal: null }, { timeout: 0, signal }, { timeout: -1 }])
    assert.is(validateCallOptions(options as CallOptions), undefined);
  for (const options of [5000, '5s', { timeout: '5s' }, { timeout: Number.NaN }, { timeout: 5n }, { signal: {} }])
    assert.is(validateCallOptions(options as CallOptions)?.code, 'ERR_SYNOD_CONFIG');
  assert.match(
    validateCallOptions({ timeout: '5s' as unknown as number })!.message,
    /timeout: .*milliseconds, got '5s'/,
  );
});

test('a timeout of 0 resolves to infinity', () => {
  assert.equal([resolveTimeout(0), resolveTimeout(7)], [Number.POSITIVE_INFINITY, 7]);
  assert.is(
    codeThrown(() => resolveTimeout('7' as unknown as number)),
    'ERR_SYNOD_CONFIG',
  );
});

test('the error for an invalid option names the option, the expected type and any value', () => {
  const circular: unknown[] = [];
  circular.push(circular);
  for (const value of [circular, 3n, Symbol('s'), Object.create(null)])
    assert.match(invalidOption('size', value, 'a number').message, /^Invalid size: expected a number, got .+\.$/);
});

test.run();
