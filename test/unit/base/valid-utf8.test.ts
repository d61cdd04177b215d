/** Text is told from other bytes. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { readValidUtf8 } from '../../../src/base/valid-utf8.ts';

const test = suite('base/valid-utf8');

test('a byte order mark and a replacement character are text, and a cut character is not', () => {
  for (const text of ['\ufeffa', '\ufffd', `${'a'.repeat(100)}é`, 'é']) {
    const bytes = new TextEncoder().encode(`${text}é`);
    assert.is(readValidUtf8(bytes), `${text}é`);
    assert.is(readValidUtf8(bytes.subarray(0, -1)), undefined);
  }
  assert.is(readValidUtf8(new Uint8Array()), '');
});

test.run();
