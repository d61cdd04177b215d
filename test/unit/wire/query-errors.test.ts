/** Only a query's refusal is ERR_SYNOD_REJECTED. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { awaitApplied } from '../../../src/capture/barrier.ts';
import { describeBug } from '../../../src/wire/bug-replies.ts';
import { encodeDetails, readQueryError } from '../../../src/wire/refusals.ts';

const test = suite('wire/query-errors');
const BUG = describeBug({ shard: 0, number: 1 }, false);
const fields = ({ code, message, machineCode }: SynodError) => [code, message, machineCode];

function errorOf(message: string, code?: string | number): SynodError {
  const bytes = Buffer.concat([
    Buffer.from(message),
    code === undefined ? Buffer.of() : encodeDetails(code, undefined),
  ]);
  return readQueryError(bytes, 0, bytes.length);
}

test("neither Synod's own failure nor a raw machine's bug with a code is a refusal", () => {
  assert.equal(fields(errorOf('No.', 0)), ['ERR_SYNOD_REJECTED', 'No.', 0]);
  assert.equal(fields(errorOf('No.')), ['ERR_SYNOD_MACHINE_FAILED', 'The query threw: No.', undefined]);
  assert.equal(fields(errorOf(BUG, 'ENOENT')), ['ERR_SYNOD_MACHINE_FAILED', BUG, 'ENOENT']);
});

test("a machine that refuses the barrier's query does not fail a backup", async () => {
  const port = { statusesOf: () => [{ applied: 7 }], failureOf() {}, read: () => Promise.reject(errorOf('No.', 'NO')) };
  assert.is(await awaitApplied(port as never, 0 as never, 'key'), 7);
});

test.run();
