import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeUtf8, SHORT_LENGTH } from '../../../src/base/utf8.ts';

const test = suite('base/utf8');

test('every string is encoded to the same bytes as by TextEncoder', () => {
  const lengths = { maxLength: 2 * SHORT_LENGTH, size: 'max' } as const;
  const texts = fc.oneof(fc.string({ ...lengths, unit: 'binary-ascii' }), fc.string({ unit: 'binary' }));
  fc.assert(
    fc.property(texts, (text) => assert.equal(encodeUtf8(text), new TextEncoder().encode(text))),
    { examples: [['\x7f'], ['\x80'], ['a\ud800']] },
  );
});

test.run();
