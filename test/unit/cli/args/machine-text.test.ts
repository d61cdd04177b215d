/** `synod propose` reads the same encodings as a configuration file. */
import { rejects } from 'node:assert/strict';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { encodeText } from '../../../../src/cli/args/machine-values.ts';

const test = suite('cli/args/machine-values: encodings');
const encode = (text: string, encoding: BufferEncoding) => encodeText('json', 'command', Buffer.from(text, encoding));

test('UTF-8 and UTF-16 with a mark give the same command, and the same checks', async () => {
  for (const encoding of ['utf8', 'utf16le'] as const) {
    assert.is(Buffer.from(await encode('\ufeff"Müller"\r\n', encoding)).toString(), '"Müller"');
    await rejects(encode('\ufeff[1234567890123456789]', encoding), /would be rounded/);
  }
});

test('any other encoding is named as the cause', async () => {
  for (const encoding of ['latin1', 'utf16le'] as const)
    await rejects(encode('"Müller"', encoding), /save it as UTF-8/);
});

test.run();
