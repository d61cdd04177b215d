/** Forwarded commands carry the hash of their sender's log, because a session id has a meaning only within one log. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { InThreadCluster } from '../../../support/in-thread-cluster.ts';
import { ListMachine } from '../../../support/lane-kit.ts';
import { NodeClient } from '../../../support/node-clients.ts';

const test = suite('replica/requests/forwarder, with another history');

test('T20: a leader does not propose the commands of a follower whose log differs', () => {
  const cluster = new InThreadCluster(3, () => new ListMachine(), 1, true);
  cluster.ticks(20);
  const client = new NodeClient(cluster, 1, 7);
  cluster.settle();
  assert.ok(client.poll(), 'the session opens through the leader');
  const { list } = cluster.members[0].machine as ListMachine;
  client.put(1);
  cluster.settle();
  assert.equal(list, [1]);

  const { chain } = cluster.members[1].driver;
  const hashAt = chain.hashAt.bind(chain);
  chain.hashAt = (watermark) => hashAt(watermark) ^ 1;
  client.put(2);
  // Only the forwarded command carries the other hash: the follower does not run again.
  cluster.turn(new Set([0, 2]));
  for (let turn = 0; turn < 20; turn++) cluster.turn(new Set([1]));
  assert.equal(list, [1]);
});

test.run();
