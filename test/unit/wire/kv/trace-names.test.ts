/** A trace must name a call after the store's method, whichever command carries it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import {
  encodeAtomic,
  encodeHistory,
  encodeOnce,
  encodeRange,
  encodeUpgrade,
  item,
} from '../../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { nameOfKvCall } from '../../../../src/wire/kv/trace-names.ts';
import { bytes } from '../../../support/upgraded-kv.ts';

const KEY = bytes('a key');

const test = suite('wire/kv/trace-names');

test('commands and queries have the names of the methods that send them', () => {
  const checks = [item.revision(KEY, 0), item.equals(KEY, bytes('value'))];
  const cases: [string, Uint8Array][] = [
    ['put', kv.put('a', 'x')],
    ['get', kv.get('a')],
    ['delete', kv.delete('a')],
    ['increment', kv.increment('a')],
    ['list', encodeRange(KEY, KEY)],
    ['watch', encodeHistory(0)],
    ['upgrade', encodeUpgrade()],
    ['put', encodeAtomic(checks, [item.put(KEY, KEY)])],
    ['touch', encodeAtomic([], [item.touch(KEY, 5)])],
    ['transaction', encodeAtomic(checks, [item.put(KEY, KEY), item.delete(KEY)])],
    ['transaction', encodeAtomic(checks, [])],
  ];
  for (const [name, payload] of cases) {
    assert.is(nameOfKvCall(payload, false), name);
    assert.is(nameOfKvCall(encodeOnce(new Uint8Array(16), 1, payload), false), name);
    assert.is(nameOfKvCall(Buffer.concat([sidecarPrefix(), payload]), true), name);
    assert.is(nameOfKvCall(payload, true), undefined, "a machine of one's own has it");
  }
  assert.is(nameOfKvCall(new Uint8Array(), false), undefined);
});

test.run();
