/** Tests that a node's status uses node ids and describes every link. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LinkStatusWriter } from '../../../src/transport/link-status.ts';
import { FakeNode } from './fake-node.ts';

const test = suite('status: node');

test('the status of a node describes its shards, workers and links', async () => {
  const { node, memory, statuses } = new FakeNode();
  new LinkStatusWriter(memory.linkStatus, 2).setUp('tls', 9);
  statuses[1].setCommit(12);
  const status = node.status();
  assert.is(status.id, 20);
  assert.equal(status.listen, { host: '127.0.0.1', port: 7002 });
  assert.equal(
    status.links.map(({ node: id, state, transport }) => [id, state, transport]),
    [
      [10, 'down', 'none'],
      [30, 'up', 'tls'],
    ],
  );
  assert.is(status.shards[1].commitWatermark, 12);
  assert.is(status.shards[1].leader, 0);
  assert.is(status.workers.length, 1);
  await node.close();
});

test.run();
