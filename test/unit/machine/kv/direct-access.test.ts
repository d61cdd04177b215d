/** Direct access while keys are due, which is the one case in which it differs from a plain lookup or write. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { encodeAtomic, encodeUpgrade, item } from '../../../../src/wire/kv/encode.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { bytes } from '../../../support/kv-steps.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

const wordsOf = (source: Uint8Array): Int32Array => new Int32Array(Uint8Array.from(source).buffer);

const test = suite('machine/kv/direct-access');

test('a key that is due is not found, and leaves all writes to the ordinary path', () => {
  const machine = new KvMachine();
  const calls = new MachineCalls(machine);
  for (const command of [encodeUpgrade(4), kv.put('four', 'value', 10)]) calls.apply(command, 0);
  const [key, write] = [bytes('four'), encodeAtomic([], [item.put(bytes('other'), bytes('v'))])].map(wordsOf);
  assert.equal([machine.direct.find(key, 0, 4, 9), machine.direct.find(key, 0, 4, 10)], [5, -1]);
  assert.equal([machine.direct.applyWrites(write, 10), machine.storeKeys()], [false, 1]);
  assert.equal([machine.direct.applyWrites(write, 9), machine.storeKeys()], [true, 2]);
});

test.run();
