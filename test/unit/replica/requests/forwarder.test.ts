/** Commands of a client at a node that follows: applied once, in order, answered by its own replica, whatever gets lost. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { FORWARD_RETRY_MS, FORWARD_RETRY_MS_MAX, TICK_MS } from '../../../../src/base/limits.ts';
import { SLOW_APPLY_MS_MAX } from '../../../../src/replica/requests/forwarder.ts';
import type { GroupRunner } from '../../../../src/replica/worker/group-runner.ts';
import { InThreadCluster } from '../../../support/in-thread-cluster.ts';
import { ListMachine } from '../../../support/lane-kit.ts';
import { NodeClient } from '../../../support/node-clients.ts';

const listOf = (cluster: InThreadCluster, m: number): number[] => (cluster.members[m].machine as ListMachine).list;

/** Three nodes; member 0 leads. */
function nodes(): InThreadCluster {
  const cluster = new InThreadCluster(3, () => new ListMachine(), 1, true);
  cluster.ticks(20);
  assert.is(cluster.leader(), 0);
  return cluster;
}

function opened(cluster: InThreadCluster, m: number, nonce = 7): NodeClient {
  const client = new NodeClient(cluster, m, nonce);
  cluster.settle();
  assert.ok(client.poll(), 'the session opens through the leader');
  return client;
}

const test = suite('replica/requests/forwarder');

test('a follower passes commands on, and answers them itself when it applies them', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  for (let n = 1; n <= 5; n++) client.put(n);
  cluster.settle();
  client.poll();
  assert.equal(listOf(cluster, 0), [1, 2, 3, 4, 5]);
  assert.equal(
    client.replies.map(({ number, word }) => [number, word]),
    [1, 2, 3, 4, 5].map((n) => [n, n]),
  );
});

test('a follower learns that its command is chosen without waiting for a tick', () => {
  const cluster = nodes();
  const client = opened(cluster, 2);
  client.put(9);
  cluster.settle();
  client.poll();
  assert.is(client.replies.length, 1);
});

test('clients at every node share the log', () => {
  const cluster = nodes();
  const clients = [0, 1, 2].map((m) => opened(cluster, m, 10 + m));
  for (let n = 0; n < 30; n++) clients[n % 3].put(n);
  cluster.settle();
  for (const client of clients) client.poll();
  assert.equal(
    [...listOf(cluster, 0)].sort((a, b) => a - b),
    Array.from({ length: 30 }, (_, n) => n),
  );
  for (const client of clients) assert.is(client.replies.length, 10);
  cluster.ticks(10);
  for (const m of [1, 2]) assert.equal(listOf(cluster, m), listOf(cluster, 0));
});

test('commands that were under way to a leader that died are sent to the next one, once each', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  client.put(1);
  cluster.settle();
  for (let n = 2; n <= 4; n++) client.put(n);
  // The follower's turn: its frames reach a ring that nobody reads any more.
  cluster.turn(new Set([0, 2]));
  const down = new Set([0]);
  cluster.ticks(200, down);
  assert.ok(cluster.leader(down) > 0);
  client.poll();
  assert.equal(listOf(cluster, 1), [1, 2, 3, 4]);
  assert.equal(
    client.replies.map(({ number }) => number),
    [1, 2, 3, 4],
  );
});

test('a node that begins to lead proposes what its own clients had forwarded', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  client.put(1);
  cluster.turn(new Set([0, 2]));
  cluster.members[0].driver.transfer(1);
  cluster.ticks(200);
  assert.is(cluster.leader(), 1);
  client.poll();
  assert.equal(listOf(cluster, 1), [1]);
  assert.is(client.replies.length, 1);
});

test('a node with a waiting client keeps polling the group, however many frames are lost', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  const { host } = cluster.members[1];
  const [group] = host.groups as [GroupRunner];
  const lost = cluster.members[0].driver.onForward;
  cluster.members[0].driver.onForward = () => {};
  host.takeCompleted();
  client.put(1);
  for (let i = 0; i < 500; i++) {
    cluster.ticks(1);
    assert.not(group.isQuiet(true), `after ${i} ticks`);
  }
  cluster.members[0].driver.onForward = lost;
  cluster.ticks(FORWARD_RETRY_MS_MAX / TICK_MS);
  client.poll();
  assert.is(client.replies.length, 1);
  host.takeCompleted();
  cluster.ticks(300);
  assert.ok(group.isQuiet(true));
  group.isCounting = true;
  assert.not(group.isQuiet(true), 'a count of stuck groups keeps it active too');
});

test('a lost frame delays the command but does not lose it', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  const lost = cluster.members[0].driver.onForward;
  cluster.members[0].driver.onForward = () => {};
  client.put(1);
  cluster.settle();
  client.put(2);
  cluster.settle();
  cluster.members[0].driver.onForward = lost;
  cluster.ticks(10);
  assert.equal(listOf(cluster, 0), []);
  cluster.ticks(40);
  client.poll();
  assert.equal(listOf(cluster, 0), [1, 2]);
  assert.is(client.replies.length, 2);
});

/** Makes member 0 lose the FORWARD frames that it gets, and returns their count. */
function loseForwards(cluster: InThreadCluster): { frames: number } {
  const count = { frames: 0 };
  cluster.members[0].driver.onForward = () => void (count.frames += 1);
  return count;
}

for (const [who, slow] of Object.entries({ 'the leader': 0, 'the follower': 1 }))
  test(`commands are not repeated while ${who} is behind in applying, up to a limit`, () => {
    const cluster = nodes();
    const [client, other] = [opened(cluster, 1), opened(cluster, 2, 8)];
    cluster.members[slow].driver.applyChosen = () => 0;
    other.put(1);
    cluster.settle();
    const lost = loseForwards(cluster);
    client.put(2);
    cluster.ticks(SLOW_APPLY_MS_MAX / TICK_MS);
    assert.equal([lost.frames, cluster.leader(), cluster.members[slow].driver.replica.state.isLagging], [1, 0, true]);
    cluster.ticks(50);
    assert.is(lost.frames, 2);
  });

test('a pause before a reviewed command does not count as its round trip', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  cluster.ticks(90);
  client.lane.server.reader.awaitsReview = true;
  client.put(1);
  cluster.settle();
  assert.equal(listOf(cluster, 1), [1]);
  const lost = loseForwards(cluster);
  client.put(2);
  cluster.ticks(FORWARD_RETRY_MS / TICK_MS + 5);
  assert.is(lost.frames, 2);
});

test('commands wait for the backlog of their link, but are repeated at once over a new one', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  const { transport } = cluster.members[1];
  const lost = loseForwards(cluster);
  transport.backlogMs = () => 400;
  client.put(1);
  cluster.ticks(90);
  assert.is(lost.frames, 1);
  transport.linkSerial = () => 2;
  cluster.ticks(1);
  assert.is(lost.frames, 2);
});

test('a command whose ACCEPT found no room is chosen in the next tick', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  const { transport } = cluster.members[0];
  const { claim } = transport;
  transport.claim = () => -1;
  client.put(1);
  cluster.settle();
  transport.claim = claim;
  cluster.ticks(1);
  assert.equal(listOf(cluster, 0), [1]);
});

test('a command that arrives twice is applied once', () => {
  const cluster = nodes();
  const client = opened(cluster, 1);
  const { driver } = cluster.members[0];
  const take = driver.onForward;
  driver.onForward = (message, bytes, offset) => {
    take(message, bytes, offset);
    take(message, bytes, offset);
  };
  for (let n = 1; n <= 3; n++) client.put(n);
  cluster.settle();
  client.poll();
  assert.equal(listOf(cluster, 0), [1, 2, 3]);
  assert.is(client.replies.length, 3);
});

test.run();
