/** The memory for replies: clients that do not read, long pipelines and large commands. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { Redis } from 'ioredis';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ReplyBudget, SHARE_BYTES } from '../../../../src/server/resp/reply-budget.ts';
import type { RespServer } from '../../../../src/server/resp/server.ts';
import { closeEndpoints, encode, exchange, host, pipeline, serve } from '../../../support/redis-endpoint.ts';
import { until } from '../../../support/until.ts';

const test = suite('server/resp/reply-budget');
const BIG = 'x'.repeat(60_000);

test.after.each(closeEndpoints);

const disconnects = (server: RespServer, reason: string): number =>
  server.samples().find(({ labels }) => labels['reason'] === reason)?.value ?? 0;

/** Opens a connection that sends `input` and reads nothing. */
function sendOnly(port: number, input: string) {
  const socket = connect(port, host).on('error', () => {});
  socket.pause().write(input, 'latin1');
  return socket;
}

/** Returns a function that reports the most bytes that the budget has held after any change. */
function trackPeak({ budget }: RespServer): () => number {
  let peak = 0;
  const hold = budget.hold.bind(budget);
  budget.hold = (...change) => {
    hold(...change);
    peak = Math.max(peak, budget.held);
  };
  return () => peak;
}

test('the largest holder is evicted first, and none within its share', () => {
  const budget = new ReplyBudget(10 * SHARE_BYTES);
  const evicted: number[] = [];
  const add = (shares: number): void => {
    const holder = {
      evict() {
        evicted.push(shares);
        budget.hold(holder, shares * SHARE_BYTES, 0);
      },
    };
    budget.hold(holder, 0, shares * SHARE_BYTES);
  };
  for (const shares of [3, 5, 2, 4]) add(shares);
  assert.equal(evicted, [5]);
  for (let i = 0; i < 20; i++) add(1);
  assert.equal(evicted, [5, 4, 3, 2]);
});

test('clients that do not read are disconnected within the budget, and transactions of others go on', async () => {
  const limits = { serverBytesMax: 1 << 22 };
  const { port, server } = await serve(1, { limits });
  await exchange(port, pipeline(`SET big ${BIG}`));
  const peak = trackPeak(server);
  const sockets = Array.from({ length: 8 }, () => sendOnly(port, encode(['GET', 'big']).repeat(1000)));
  for (let i = 1; i <= 20 || disconnects(server, 'limit') === 0; i++) {
    const replies = await exchange(port, pipeline('MULTI', 'INCR n', 'EXPIRE n 600', 'EXEC'));
    assert.is(replies, `+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:${i}\r\n:1\r\n+OK\r\n`);
    assert.ok(i < 10_000, 'no client was disconnected');
  }
  assert.ok(peak() <= limits.serverBytesMax, `${peak()}`);
  for (const socket of sockets) socket.destroy();
  await until(() => server.heldBytes === 0);
});

test('a client that does not read holds little, and is disconnected in time', async () => {
  const { port, server } = await serve(1, { limits: { sweepMs: 10, stallMs: 300 } });
  await exchange(port, pipeline(`SET big ${BIG}`));
  const peak = trackPeak(server);
  const socket = sendOnly(port, encode(['GET', 'big']).repeat(1000));
  await until(() => disconnects(server, 'stalled') === 1);
  assert.ok(peak() > 1 << 20 && peak() < 1 << 23, `${peak()}`);
  await until(() => server.heldBytes === 0);
  socket.destroy();
});

test('a pipeline that is written completely before it is read gets every reply', async () => {
  const { port, server } = await serve();
  const value = 'v'.repeat(10_000);
  const pairs = Array.from({ length: 2500 }, (_, i) => [`SET k ${i}${value}`, 'GET k']);
  const socket = connect(port, host).pause();
  const peak = trackPeak(server);
  await new Promise((resolve) => socket.write(pipeline(...pairs.flat()), resolve));
  const expected = pairs.map((_, i) => `+OK\r\n$${`${i}`.length + value.length}\r\n${i}${value}\r\n`).join('');
  assert.ok(Buffer.concat(await socket.toArray()).toString() === `${expected}+OK\r\n`);
  assert.ok(peak() > 1 << 22, `the replies fit in the socket's buffers: ${peak()}`);
});

test('a reader of more than its limit gets every value, also if small ones made it expect less', async () => {
  const { port, server } = await serve(2, { limits: { connectionBytesMax: 1 << 20 } });
  const keys = ['a', 'a', 'a', 'b', 'c', 'd', 'e'];
  await exchange(port, pipeline(...keys.map((key) => `SET ${key} ${key}${BIG}`)));
  const gets = Array.from({ length: 300 }, (_, i) => keys[i % 7]);
  const input = pipeline(...new Array(500).fill('GET none'), ...gets.map((key) => `GET ${key}`), 'DEL a b c d e');
  const values = gets.map((key) => `$60001\r\n${key}${BIG}\r\n`).join('');
  assert.ok((await exchange(port, input)) === `${'$-1\r\n'.repeat(500)}${values}:5\r\n+OK\r\n`);
  await until(() => server.heldBytes === 0);
});

test('KEYS reserves its memory before it starts, so concurrent ones take turns', async () => {
  const { port, server, target } = await serve(1, { limits: { serverBytesMax: 1 << 22 } });
  const keys = Array.from({ length: 1500 }, (_, i) => `${i}`.padStart(200, '0'));
  await exchange(port, pipeline(...keys.map((key) => `SET ${key} 1`)));
  const read = target.read.bind(target);
  let most = 0;
  target.read = (...call) => read(...call).finally(() => (most = Math.max(most, target.travelling + 1)));
  const replies = await Promise.all(Array.from({ length: 20 }, () => exchange(port, pipeline('KEYS *'))));
  const expected = `*1500\r\n${keys.map((key) => `$200\r\n${key}\r\n`).join('')}+OK\r\n`;
  assert.ok(replies.every((reply) => reply === expected));
  assert.is(most, 1);
  await until(() => server.heldBytes === 0);
});

test('an MGET that can never fit is refused, instead of being told to try again', async () => {
  const { port } = await serve(1, { limits: { connectionBytesMax: 1 << 21 } });
  const replies = await exchange(port, pipeline(['SET', 'k', BIG], ['MGET', ...new Array(60).fill('k')]));
  assert.is(replies, `+OK\r\n-ERR the reply exceeds ${1 << 21} bytes; ask for fewer keys\r\n+OK\r\n`);
});

test('MGET and DEL are split by the size of the reply and by the number of keys', async () => {
  const { url, server } = await serve(2);
  const io = new Redis(url);
  const large = Array.from({ length: 60 }, (_, i) => `large${i}`);
  for (const key of large) void io.set(key, key + BIG);
  const [values] = await Promise.all([io.mget(...large, 'none'), io.set(large[0], 'later')]);
  assert.ok(JSON.stringify(values) === JSON.stringify([...large.map((key) => key + BIG), null]));
  const many = [...Array.from({ length: 10_000 }, (_, i) => `k${i}`), ...large];
  assert.equal(await Promise.all([io.exists(many), io.del(many), io.dbsize()]), [60, 60, 0]);
  await io.quit();
  await until(() => server.heldBytes === 0);
});

test('a pipeline of short commands that store large values has few of them in flight', async () => {
  const { port, target } = await serve(1, { payloadBytesMax: 1 << 20 });
  const propose = target.propose.bind(target);
  let [open, peak] = [0, 0];
  target.propose = (...call) => {
    peak = Math.max(peak, ++open);
    return propose(...call).finally(() => (open -= 1));
  };
  for (const form of ['SETRANGE a 1000000 x', 'COPY a b REPLACE'])
    assert.not.match(await exchange(port, pipeline(...new Array(12).fill(form))), '-');
  assert.ok(peak <= 5, `${peak}`);
});

test('a client that closes its side after a long pipeline still gets the queued replies', async () => {
  const { port } = await serve();
  await exchange(port, pipeline(`SET big ${BIG}`));
  const socket = connect(port, host).pause();
  await once(socket.end(encode(['GET', 'big']).repeat(200)), 'finish');
  assert.is(Buffer.concat(await socket.toArray()).length, 200 * (BIG.length + 10));
});

test.run();
