/** Tests the listing of failed messages. integration/machines/messages has the cases with a real machine. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json, text } from '../../../src/api/codecs/codecs.ts';
import { failedMessages } from '../../../src/machine-calls/failed-messages.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { encodeMessage, failedId, keyWithId, MESSAGE_RETURN } from '../../../src/wire/kv/message-format.ts';
import { RESERVED_FAILED } from '../../../src/wire/kv/reserved-kinds.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const SENDERS = Array.from({ length: 20 }, (_, number) => `sender-${number}`).sort();

function withFailures(shards: number): KvCluster {
  const cluster = new KvCluster(shards);
  for (const [number, sender] of SENDERS.entries()) {
    const parts = { from: text.encode('x'), to: text.encode(sender), extra: json.encode('NO'), body: json.encode(1) };
    const record = encodeMessage({ kind: MESSAGE_RETURN, atMs: 1, version: 1, ...parts });
    const key = keyWithId(RESERVED_FAILED, failedId(0, 0, { atMs: 1, number }));
    cluster.apply(sender, encodeAtomic([], [item.put(key, record)]));
  }
  return cluster;
}

const test = suite('machine-calls/failed-messages');

test('each message is listed once if the handle learns of another shard count during the listing', async () => {
  const cluster = withFailures(4);
  for (const shards of [1, 8]) {
    const host = Object.assign(cluster.process(), { routing: { shards, byTag: true } });
    const senders: string[] = [];
    for await (const { from } of failedMessages(host).list()) {
      senders.push(from);
      Object.assign(host, { routing: cluster.routing });
    }
    assert.equal(senders.sort(), SENDERS);
  }
});

test.run();
