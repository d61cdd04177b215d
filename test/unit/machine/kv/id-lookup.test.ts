/** A write with an id, sent as a query. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_LEVEL, RULES_13 } from '../../../../src/base/rules.ts';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { isRepetition, lookupOf } from '../../../../src/wire/kv/id-lookup.ts';
import { KV_ID_REUSED } from '../../../../src/wire/kv/layout.ts';
import { encodeRun, readRun } from '../../../../src/wire/kv/run.ts';
import { KV_OK, kv } from '../../../../src/wire/kv/single-key.ts';
import { encodeIdempotent } from '../../../support/encode-idempotent.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';

const write = (id: number, fingerprint = 0) =>
  encodeIdempotent(
    new Uint8Array(16).fill(id),
    new Uint8Array(8).fill(fingerprint),
    100,
    kv.put('a', 'x'.repeat(9000)),
  );
const runOf = (...commands: Uint8Array[]) =>
  encodeRun({ client: new Uint8Array(16), slot: 0, number: 1, deadlineMs: 1000 }, commands);

const test = suite('machine/kv/id-lookup');

for (const rules of [RULES_13, LATEST_LEVEL])
  test(`a lookup gives the first reply and changes nothing, under the rules ${rules}`, () => {
    const machine = new KvMachine();
    machine.useLatestStore(0, 0);
    const calls = Object.assign(new MachineCalls(machine), { rules });
    const firsts = [calls.apply(write(1)), calls.apply(write(2))];
    const image = () => Buffer.concat(Array.from(machine.snapshot(), (chunk) => chunk.slice()));
    const before = image();
    const lookUp = (command: Uint8Array, logTimeMs = 5) =>
      calls.query(lookupOf(command, false) as Uint8Array, logTimeMs);
    assert.equal([lookUp(write(1)), lookUp(write(1, 1))[0]], [firsts[0], KV_ID_REUSED]);
    assert.equal(readRun(lookUp(runOf(write(1), write(2)))), { status: KV_OK, logTimeMs: 5, replies: firsts });
    const misses = [lookUp(write(3)), lookUp(runOf(write(1), write(3))), lookUp(write(1), 100)];
    for (const miss of [...misses, calls.query(runOf(write(1), kv.delete('a')))]) assert.not(isRepetition(miss));
    assert.ok(image().equals(before));
  });

test("only commands with ids have a lookup, and a machine's own bytes are never taken for one", () => {
  assert.is(lookupOf(kv.put('a', 'b'), false), undefined);
  assert.is(lookupOf(runOf(write(1), kv.put('a', 'b')), false), undefined);
  assert.is(lookupOf(write(1), true), undefined);
});

test.run();
