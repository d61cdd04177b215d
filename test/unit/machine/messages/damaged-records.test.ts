/** The records that a caller could write before release 0.7 are still in logs and snapshots. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { createStatusBlock, StatusWriter } from '../../../../src/rings/status-block.ts';
import { encodeAtomic, item } from '../../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { encodeOperation, OP_RETRY } from '../../../../src/wire/kv/message-commands.ts';
import { encodeMessage, encodeNumbers, MESSAGE_JOB, messageKey } from '../../../../src/wire/kv/message-format.ts';
import { dueKey, reservedKey, timerKey } from '../../../../src/wire/kv/reserved-keys.ts';
import { RESERVED_FAILED } from '../../../../src/wire/kv/reserved-kinds.ts';
import { ABE, ANN, MessageShard } from '../../../support/message-shards.ts';

const test = suite('machine/messages/damaged-records');

const machine = defineMachine({
  state: 'store',
  apply: (_state, to: string | null, { send }) => (to === null ? 'served' : send(to, null)),
  onTimer() {},
  query() {},
});
const [TEXT, ID] = [Buffer.from('x'), new Uint8Array(24)];
const jobWith = (extra: string): Uint8Array =>
  encodeMessage({
    kind: MESSAGE_JOB,
    atMs: 1,
    version: 0,
    from: TEXT,
    to: TEXT,
    extra: Buffer.from(extra),
    body: TEXT,
  });
const VALUES = [
  TEXT,
  ...[-1, Number.NaN, 2 ** 60].flatMap((n) => [encodeNumbers(n, n), encodeNumbers(n, n, n, n)]),
  ...['{', '7', JSON.stringify(['x'.repeat(2000), 0])].map(jobWith),
];
const KEYS = [
  ...[6, 7, 8, 11, 12].map((kind) => [reservedKey(kind, 0), reservedKey(kind, 4)]),
  [messageKey(0, 1)],
  [reservedKey(RESERVED_FAILED, ID.length)],
  [timerKey(TEXT, TEXT), dueKey(0, TEXT, TEXT)],
];

test('a shard with a damaged record keeps serving and reporting, before and after a restart', () => {
  const status = new StatusWriter(createStatusBlock());
  for (const keys of KEYS) {
    for (const value of VALUES) {
      const shard = new MessageShard(machine, 0);
      shard.propose(ANN, ABE);
      const write = Buffer.concat([
        sidecarPrefix(),
        encodeAtomic(
          [],
          keys.map((key) => item.put(key, value)),
        ),
      ]);
      for (const restarts of [false, true]) {
        shard.apply(write);
        if (restarts) shard.restart(machine);
        shard.apply(encodeOperation(OP_RETRY, [], ID));
        status.setMessages(shard.messages);
        shard.propose(ANN, ABE);
        shard.relayTo(shard);
        assert.is(shard.propose(ANN, null), 'served');
      }
    }
  }
});

test.run();
