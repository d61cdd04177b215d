/** The stored forms of ids, which must stay those that earlier releases wrote. */
import { createHash } from 'node:crypto';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { hashCommandId, hashWriteId } from '../../../src/store/command-ids.ts';

const test = suite('store/command-ids');

function sha256(...parts: (string | Uint8Array)[]): number[] {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part);
  return [...hash.digest().subarray(0, 16)];
}

test('ids are hashed as in release 0.4, whatever their characters and length', () => {
  for (const id of ['order-17', 'Zoë 🎟', 'lone \ud800', '"\0\\', 'x'.repeat(1016), 'x'.repeat(70_000)]) {
    assert.equal([...hashWriteId(id, 'é')], sha256(`${id}\0é`));
    assert.equal([...hashCommandId(id, 'é')], sha256(Uint8Array.of(0xff), JSON.stringify([id, 'é'])));
  }
});

test.run();
