/** Checks the gradual growth of the hash table in a case that random keys seldom reach. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvHashTable } from '../../../../src/machine/kv/hash-table.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { encodeUpgrade } from '../../../../src/wire/kv/encode.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

/** The table starts with half this many slots, so these keys make it grow twice. */
const SLOTS = 8192;
const KEYS = 5000;

const test = suite('machine/kv/slot-table');

// With `isTidied`, one step moves the whole first table.
for (const isTidied of [false, true])
  test(`keys whose probes wrap around the end of the table move once as it grows (tidied: ${isTidied})`, () => {
    const table = new KvHashTable();
    const wrapping: Uint8Array[] = [];
    for (const word = Int32Array.of(0); wrapping.length < 8; word[0] += 1)
      if ((table.hash(word, 0, 4) & (SLOTS - 1)) === SLOTS - 1) wrapping.push(new Uint8Array(word.slice().buffer));
    const machine = new KvMachine();
    const calls = new MachineCalls(machine);
    const isMissing = (key: Uint8Array) => kv.decodeReply(calls.query(kv.get(key), 1)).status !== 'ok';
    calls.apply(encodeUpgrade(4), 1);
    for (const key of wrapping) calls.apply(kv.put(key, 'v'), 1);
    for (let count = 0; count < KEYS; count++) {
      calls.apply(kv.put(`other/${count}`, 'v'), 1);
      if (isTidied) machine.elapse(1);
      assert.not(wrapping.some(isMissing), `after ${count} other keys`);
    }
    for (const key of wrapping) calls.apply(kv.delete(key), 1);
    assert.ok(wrapping.every(isMissing));
  });

test.run();
