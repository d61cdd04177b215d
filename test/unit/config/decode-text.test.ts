/** Tests the detection of a text file's encoding. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { decodeText } from '../../../src/config/decode-text.ts';

const test = suite('config/decode-text');

const TEXT = 'cluster: café\nshards: 8\n';
const swapped = (bytes: Buffer): Buffer => Buffer.from(bytes).swap16();

test('UTF-8 and both byte orders of UTF-16 decode to the same text, with or without a byte order mark', () => {
  for (const bytes of [
    Buffer.from(TEXT),
    Buffer.from(`\ufeff${TEXT}`),
    Buffer.from(`\ufeff${TEXT}`, 'utf16le'),
    Buffer.from(TEXT, 'utf16le'),
    swapped(Buffer.from(`\ufeff${TEXT}`, 'utf16le')),
    swapped(Buffer.from(TEXT, 'utf16le')),
  ]) {
    assert.equal(decodeText(bytes), { text: TEXT });
  }
  assert.equal(decodeText(new Uint8Array(0)), { text: '' });
});

test('other encodings are rejected with the line and the invalid byte', () => {
  const problemOf = (text: string): string => (decodeText(Buffer.from(text, 'latin1')) as { problem: string }).problem;
  assert.match(problemOf(TEXT), /^is not UTF-8 \(line 1, byte 0xe9; perhaps Windows-1252\): save it as UTF-8$/);
  assert.match(problemOf('a: 1\nb: \u00e9'), /line 2, byte 0xe9/);
  // A replacement character that the file really contains is not an encoding error.
  const saved = Buffer.from('\ufffd\n').toString('latin1');
  assert.match(problemOf(`${saved}b: \u00fc\n`), /line 2, byte 0xfc/);
  assert.equal(decodeText(Buffer.from('\ufffd')), { text: '\ufffd' });
  const half = decodeText(Buffer.from([0xff, 0xfe, 0x00, 0xd8])) as { problem: string };
  assert.match(half.problem, /not valid UTF-16/);
});

test.run();
