/** The record of an id follows its key from the rules of 0.7 on. Earlier ones are copied, and count toward the limit. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { routeHashOf, shardOf } from '../../../../src/api/routing.ts';
import { RULES_07 } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { Repartition } from '../../../../src/resharding/build/repartition.ts';
import { hashCommandId } from '../../../../src/store/command-ids.ts';
import { withId } from '../../../../src/store/idempotency.ts';
import { encodeUpgrade } from '../../../../src/wire/kv/encode.ts';
import { KV_ID_REUSED, sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { encodeRequest } from '../../../../src/wire/kv/request.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';
import { MemoryScratch } from '../../../support/memory-scratch.ts';
import { copyChunks, finish } from '../../../support/shard-set.ts';

const test = suite('resharding/build/placement');
const KEYS = Array.from({ length: 30 }, (_, n) => `{user-${n}}é`);
const SHARDS = 7;
const counter = defineMachine({
  state: 'store',
  apply(state) {
    state.put('n', Number(state.get('n') ?? 0) + 1);
    return state.get('n');
  },
  query: () => 0,
});
const marked = (command: Uint8Array): Uint8Array => Uint8Array.of(...sidecarPrefix(), ...command);

/** Applies a machine's command and a write of the store, each with an id. */
function call(shard: AppliedMachine, key: string, input = 1): Uint8Array[] {
  // Only a command under earlier rules has braces in its routing key.
  const standIn = key.replace(/[{}]/g, '_');
  const command = Buffer.from(shard.protocol.encodeCommand(standIn, input));
  command.write(key, command.indexOf(standIn));
  const request = encodeRequest(
    hashCommandId('id', key),
    new Uint8Array(8).fill(input),
    9000,
    command,
    routeHashOf(key),
  );
  return shard.apply(request, marked(withId(key, kv.put(key, `${input}`), { id: 'id' })));
}

const open = (): AppliedMachine => new AppliedMachine(counter, {}, { kind: 'store' });

for (const copies of [1, SHARDS]) {
  test(`an id from ${copies === 1 ? 'after' : 'before'} the rules of 0.7 is in ${copies} of the new shards`, () => {
    const old = open();
    old.apply(marked(encodeUpgrade(4)));
    if (copies === 1) old.raiseRules(RULES_07);
    const replies = KEYS.map((key) => call(old, key));
    old.raiseRules(RULES_07);
    const check = (storeBytesMax: number): Repartition => {
      const repartition = new Repartition(
        { from: 1, to: SHARDS, routesByTag: true },
        { kind: 'store' },
        new MemoryScratch(),
      );
      finish(repartition.read(0, old.applier.image()));
      repartition.check({ replicas: 1, storeBytesMax });
      return repartition;
    };
    assert.throws(() => check(5000), /the store's limit would be 4\.88 KiB\. Raise memoryBytesMax/);
    if (copies > 1) assert.throws(() => check(35_000), /the store's limit.*must be copied to 7 shards/);
    const repartition = check(copies * 35_000);
    const shards = Array.from({ length: SHARDS }, (_, shard) => {
      const next = open();
      const [head, , ...store] = copyChunks(finish(repartition.image(shard)));
      // The test's own session stays.
      const [, table, session] = copyChunks({ [Symbol.iterator]: () => next.applier.image() });
      finish(next.applier.restore([head, table, session, ...store].values()));
      assert.is(next.applier.version.rules, RULES_07);
      return next;
    });
    assert.is(
      shards.reduce((sum, { machine }) => sum + (machine.store?.storeKeys() ?? 0), 0),
      2 * KEYS.length * (1 + copies),
    );
    for (const [n, key] of KEYS.entries()) {
      const shard = shards[shardOf(key, { shards: SHARDS, byTag: true })];
      assert.equal(call(shard, key), replies[n]);
      assert.equal(
        call(shard, key, 2).map(([status]) => status),
        [KV_ID_REUSED, KV_ID_REUSED],
      );
    }
  });
}

test.run();
