/** Common mistakes in a first application get a message that names the remedy. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { typedProtocol } from '../../../src/wire/typed-protocol.ts';

const test = suite('machine/first-mistakes');

test('a missing query is refused with its remedy, unless the codec can hold it', () => {
  assert.throws(
    () => typedProtocol({ state: 'store' }).encodeQuery('a', undefined),
    (error: Error & { code: string }) => error.code === 'ERR_SYNOD_VALUE' && error.message.includes('Pass null'),
  );
  assert.not.throws(() => typedProtocol({ state: 'store', codec: structured }).encodeQuery('a', undefined));
});

test.run();
