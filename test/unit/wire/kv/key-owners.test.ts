/** The names under which `topKeys` lists stored keys. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { storedKey } from '../../../../src/server/resp/databases.ts';
import { recipeKeys } from '../../../../src/store/keyspace.ts';
import { nameOfOwner, ownerOfStoredKey } from '../../../../src/wire/kv/key-owners.ts';

const nameOf = (key: Uint8Array) => nameOfOwner(ownerOfStoredKey(key, 0, key.length, {}) as string);

const test = suite('wire/kv/key-owners');

test('each key of a Redis database is listed by itself, and a recipe as a whole', () => {
  for (const key of ['cart:7', 'a\0b\0'])
    assert.equal(
      [0, 1, 15].map((database) => nameOf(storedKey(database, Buffer.from(key)))),
      ['store', 'redis/1', 'redis/15'].map((type) => ({ type, key })),
    );
  assert.equal(nameOf(recipeKeys('rate', 'logins').encode('ann')), { type: 'rate', key: 'logins' });
});

test('binary keys are told apart, in hexadecimal', () => {
  const keys = [0, 1].flatMap((database) => [0xfe, 0xff].map((byte) => storedKey(database, Buffer.of(0x61, byte))));
  assert.equal(
    [...keys, Buffer.from('ü')].map((key) => nameOf(key).key),
    ['0x61fe', '0x61ff', '0x61fe', '0x61ff', 'ü'],
  );
});

test.run();
