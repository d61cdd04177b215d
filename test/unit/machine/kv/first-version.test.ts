/** A store that an old log has yet to upgrade writes an ordinary image, and is still not upgraded when it has loaded that. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { KvMachine } from '../../../../src/machine/kv/machine.ts';
import { NO_HISTORY, readKvHead } from '../../../../src/wire/kv/image-head.ts';
import { IMAGE_VERSION } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { MachineCalls } from '../../../support/machine-calls.ts';
import { copyChunks, finish, lent } from '../../../support/shard-set.ts';

const test = suite('machine/kv: images at kv version 1');

test('the image shows its moment, although deletions take no revision, and they take none after a restore', () => {
  const [machine, restored] = [new KvMachine(), new KvMachine()];
  const [calls, later] = [new MachineCalls(machine), new MachineCalls(restored)];
  for (const key of ['a', 'b', 'c']) calls.apply(kv.put(key, key, 100), 1);
  const before = copyChunks(machine.snapshot());
  const open = machine.snapshot();
  for (const command of [kv.delete('a'), kv.delete('b'), kv.put('b', 'new'), kv.put('d', 'new')])
    calls.apply(command, 1);
  machine.elapse(101);
  assert.equal(copyChunks(open), before);
  const { version, historyBytes, keys } = readKvHead(before[0]);
  assert.equal([version, historyBytes, keys], [IMAGE_VERSION, NO_HISTORY, 3]);
  finish(restored.restore(lent(before)));
  later.apply(kv.delete('a'), 1);
  assert.is(kv.decodeReply(later.apply(kv.put('a', 'x'), 1)).revision, 4);
});

test.run();
