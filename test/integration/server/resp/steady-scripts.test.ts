/** Scripts that reach a connection in separate packets. */
import { connect } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { closeEndpoints, encode, exchange, host, pipeline, serve } from '../../../support/redis-endpoint.ts';
import { until } from '../../../support/until.ts';

const test = suite('server/resp/steady-scripts');
const increment = (key: string): string[] => ['EVAL', "return redis.call('INCR', KEYS[1])", '1', key];

test.after.each(closeEndpoints);

test('scripts that arrive one by one during a commit share the next', async () => {
  const { port, target, cluster } = await serve();
  await exchange(port, pipeline(increment('warm')));
  const propose = target.propose.bind(target);
  let isHeld = true;
  target.propose = (...call) => until(() => !isHeld).then(() => propose(...call));
  const before = cluster.commands;
  const socket = connect({ port, host, noDelay: true });
  for (let i = 0; i < 20; i++) {
    socket.write(encode(increment(`k${i}`)));
    // The server reads this script before it has answered another connection.
    await exchange(port, pipeline());
  }
  isHeld = false;
  socket.write(pipeline());
  assert.is((await socket.toArray()).join(''), `${':1\r\n'.repeat(20)}+OK\r\n`);
  assert.ok(cluster.commands - before < 8, `${cluster.commands - before} commands`);
});

test.run();
