/** The reused buffer holds the same bytes as the allocating encoders produce, whatever it held before. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { commandWriter } from '../../../../src/wire/kv/command-writer.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { KV_PUT, kv } from '../../../../src/wire/kv/single-key.ts';

const encode = (text: string): Uint8Array => new TextEncoder().encode(text);
const same = (left: Uint8Array, right: Uint8Array): boolean => Buffer.compare(left, right) === 0;
const anyText = fc.oneof(fc.string({ size: 'medium' }), fc.string({ unit: 'binary', size: 'medium' }));
const anyKey = anyText.filter((key) => key.length > 0);
const anyValue = fc.oneof(
  anyText,
  fc.nat(200_000).map((length) => 'v'.repeat(length)),
);

const test = suite('wire/kv/command-writer');

test('a put equals kv.put, for strings and bytes', async () => {
  const property = fc.property(anyKey, anyValue, (key, value) => {
    assert.ok(same(commandWriter.singleKey(KV_PUT, key, value), kv.put(key, value)));
    assert.ok(same(commandWriter.singleKey(KV_PUT, encode(key), encode(value)), kv.put(key, value)));
  });
  await fc.assert(property, { seed: 1 });
});

test('a conditional operation equals encodeAtomic', async () => {
  const property = fc.property(anyKey, anyValue, fc.maxSafeNat(), fc.boolean(), (key, value, number, isChecked) => {
    const checks = isChecked ? [item.revision(encode(key), number)] : [];
    const put = item.put(encode(key), encode(value), number);
    assert.ok(same(commandWriter.conditional(checks[0], { ...put, key, value }), encodeAtomic(checks, [put])));
  });
  await fc.assert(property, { seed: 2 });
});

test('an empty, overlong or ill-formed key is rejected', () => {
  for (const key of ['', 'é'.repeat(513), 'a\ud800'])
    assert.throws(
      () => commandWriter.singleKey(KV_PUT, key, ''),
      (error: { code: string }) => error.code === 'ERR_SYNOD_KEY',
    );
});

test.run();
