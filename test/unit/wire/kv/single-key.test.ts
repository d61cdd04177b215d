/** Encoders of the kv machine's commands and the decoder of its replies. */
import { runInNewContext } from 'node:vm';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../../src/base/errors.ts';
import { KEY_BYTES_MAX } from '../../../../src/base/limits.ts';
import {
  KV_INCREMENT,
  KV_PUT,
  KV_SWAP,
  KV_TTL_MS_MAX,
  kv,
  kvCommandBytes,
} from '../../../../src/wire/kv/single-key.ts';
import { codeThrown } from '../../../support/error-codes.ts';

const test = suite('wire/kv/single-key');

test('a put consists of a header, the padded key and the value', () => {
  assert.equal(Array.from(kv.put('ab', 'xyz', 7)), [KV_PUT, 2, 0, 0, 7, 0, 0, 0, 97, 98, 0, 0, 120, 121, 122]);
});

test('a swap carries the expected revision in two words', () => {
  const view = new DataView(kv.compareAndSwap('k', 2 ** 32 + 5, '').buffer);
  assert.is(view.getUint8(0), KV_SWAP);
  assert.is(view.getInt32(8, true), 5);
  assert.is(view.getInt32(12, true), 1);
});

test("a negative delta is encoded as two words in two's complement", () => {
  const view = new DataView(kv.increment('k', -1).buffer);
  assert.is(view.getInt32(8, true), -1);
  assert.is(view.getInt32(12, true), -1);
});

test('kvCommandBytes returns the length of the encoded command', () => {
  assert.is(kv.put('abc', 'xy').length, kvCommandBytes(KV_PUT, 3, 2));
  assert.is(kv.increment('abcde').length, kvCommandBytes(KV_INCREMENT, 5, 0));
});

test('an empty or overlong key is rejected with a typed error', () => {
  for (const key of ['', 'x'.repeat(KEY_BYTES_MAX + 1)]) {
    assert.throws(
      () => kv.get(key),
      (error: unknown) => error instanceof SynodError && error.code === 'ERR_SYNOD_KEY',
    );
  }
});

test('keys with lone surrogates, and keys or values of the wrong type, are rejected', () => {
  const codeOf = (key: unknown, value: unknown): string => codeThrown(() => kv.put(key as string, value as string));
  for (const key of ['\ud800', '\udc00', 'a\ud800b', undefined, null, 7, new Uint16Array(1)])
    assert.is(codeOf(key, 'x'), 'ERR_SYNOD_KEY');
  for (const value of [undefined, null, 7, {}]) assert.is(codeOf('a', value), 'ERR_SYNOD_CONFIG');
  assert.equal(kv.get('\u{1f600}'), kv.get(new TextEncoder().encode('\u{1f600}')));
  assert.ok(kv.get('\ufffd').length > 0);
  assert.equal(kv.get(runInNewContext('Uint8Array.of(97)') as Uint8Array), kv.get('a'));
});

test('a time to live or an operand that is out of range is rejected, not truncated', () => {
  const refused = (encode: () => Uint8Array): void => {
    assert.throws(encode, (error: unknown) => error instanceof SynodError && error.code === 'ERR_SYNOD_CONFIG');
  };
  for (const ttlMs of [-1, 0.5, KV_TTL_MS_MAX + 1, Number.NaN]) refused(() => kv.put('k', 'v', ttlMs));
  for (const operand of [1.5, 2 ** 53, -(2 ** 53), Number.NaN]) {
    refused(() => kv.increment('k', operand));
    refused(() => kv.compareAndSwap('k', operand, 'v'));
  }
  assert.is(new DataView(kv.put('k', 'v', KV_TTL_MS_MAX).buffer).getInt32(4, true), KV_TTL_MS_MAX);
});

test('a reply is decoded with its revision beyond 32 bits', () => {
  const reply = new Uint8Array(16);
  new DataView(reply.buffer).setInt32(8, -1, true);
  new DataView(reply.buffer).setInt32(12, 1, true);
  assert.is(kv.decodeReply(reply).revision, 2 ** 33 - 1);
});

test('strings and bytes of any length and script give the same command', () => {
  const texts = ['a', 'key-17', 'x'.repeat(64), 'x'.repeat(65), 'grün', '鍵', '\ud83d\udd11', 'y'.repeat(1000)];
  for (const key of texts) {
    for (const value of ['', ...texts]) {
      const [keyBytes, valueBytes] = [new TextEncoder().encode(key), new TextEncoder().encode(value)];
      const command = kv.put(key, value, 7);
      assert.equal(command, kv.put(keyBytes, valueBytes, 7));
      const valueAt = 8 + ((keyBytes.length + 3) & ~3);
      assert.equal(command.slice(8, 8 + keyBytes.length), keyBytes);
      assert.equal(command.slice(valueAt), valueBytes);
      assert.is(kv.compareAndSwap(key, 2 ** 40 + 5, value).length, command.length + 8);
    }
  }
  const view = new DataView(kv.increment('n', -3).buffer);
  assert.equal(
    [0, 4, 8, 12].map((at) => view.getInt32(at, true)),
    [5 | (1 << 8), 0, -3, -1],
  );
});

test.run();
