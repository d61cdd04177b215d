/** Tests reading bytes from arguments, hexadecimal and stdin. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { PAYLOAD_BYTES_MAX } from '../../../../src/base/limits.ts';
import { jsonBytes, readBytes, textOf } from '../../../../src/cli/args/bytes-input.ts';
import { FlagError } from '../../../../src/cli/args/flags.ts';

const test = suite('cli/args/bytes-input');

async function* chunks(...parts: Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* parts;
}

test('an argument is read as UTF-8, or as hexadecimal', async () => {
  assert.equal([...(await readBytes('é', false))], [0xc3, 0xa9]);
  assert.equal([...(await readBytes('00fF', true))], [0, 255]);
  assert.is((await readBytes('', true)).length, 0);
});

test('invalid hexadecimal is rejected', async () => {
  for (const word of ['0', 'zz', '0x00', ' 00']) {
    await readBytes(word, true).then(
      () => assert.unreachable(word),
      (error: unknown) => assert.instance(error, FlagError),
    );
  }
});

test('without an argument, or with a dash, stdin is read up to the maximum command size', async () => {
  for (const word of [undefined, '-']) {
    assert.equal([...(await readBytes(word, false, chunks(Uint8Array.of(1), Uint8Array.of(2, 3))))], [1, 2, 3]);
  }
  const half = new Uint8Array(PAYLOAD_BYTES_MAX / 2);
  assert.is((await readBytes('-', false, chunks(half, half))).length, PAYLOAD_BYTES_MAX);
  await readBytes('-', false, chunks(half, half, Uint8Array.of(1))).then(
    () => assert.unreachable(),
    (error: Error) => assert.match(error.message, /the limit of 1048576 bytes/),
  );
});

test('only well-formed UTF-8 is text', () => {
  assert.is(textOf(Uint8Array.of(0xef, 0xbb, 0xbf, 0x61)), '\ufeffa');
  assert.is(textOf(Uint8Array.of(0xff)), undefined);
  assert.equal(jsonBytes(Uint8Array.of(0xff)), { text: null, base64: '/w==' });
  assert.equal(jsonBytes(Uint8Array.of(0x61)), { text: 'a', base64: 'YQ==' });
});

test('hexadecimal on stdin is decoded, and may have white space between its bytes', async () => {
  const read = (text: string) => readBytes('-', true, chunks(Buffer.from(text)));
  for (const text of ['6869', '6869\n', '68\r\n69\r\n', ' 68 69\n']) assert.is(textOf(await read(text)), 'hi');
  for (const text of ['hi', '686\n', '6 8', '6 86 9'])
    assert.instance(await read(text).catch((error) => error), FlagError);
  assert.is((await read('00'.repeat(PAYLOAD_BYTES_MAX))).length, PAYLOAD_BYTES_MAX);
});

test.run();
