/** The limits on large request bodies and unread responses, over real sockets. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HttpServer } from '../../../../src/server/http/server.ts';
import { TransferBudget } from '../../../../src/server/http/transfer-budget.ts';
import { FakeTarget } from '../../handles/fake-target.ts';

const test = suite('server/http/transfer-budget');
const MIB = 2 ** 20;
const BINARY = 'application/octet-stream';
let target: FakeTarget;
let endpoint: HttpServer;

test.before.each(async () => {
  target = new FakeTarget();
  const listen = { host: '127.0.0.1', port: 0 };
  endpoint = await HttpServer.open({ target, listen, payloadBytesMax: MIB, timeoutMs: 1000, replyBytesMax: MIB });
});
test.after.each(() => endpoint.close(10));

async function post(path: string, bytes: number): Promise<number> {
  const init = { method: 'POST', body: new Uint8Array(bytes), headers: { 'content-type': BINARY } };
  const response = await fetch(`${endpoint.url}${path}?key=k`, init);
  await response.arrayBuffer();
  return response.status;
}

const head = (path: string, bytes: number): string =>
  `POST ${path}?key=k HTTP/1.1\r\nhost: localhost\r\ncontent-type: ${BINARY}\r\ncontent-length: ${bytes}\r\n\r\n`;

test('claims are granted in order, and one that gives up frees nothing', () => {
  const budget = new TransferBudget(2);
  const granted: number[] = [];
  const [first, second] = [0, 1, 2, 3].map((i) => budget.claimRequest(1, () => granted.push(i)));
  second();
  assert.equal(granted, [0]);
  first();
  assert.equal(granted, [0, 2]);
});

test('large bodies wait for room, while small ones pass', async () => {
  let [held, most] = [0, 0];
  target.answer = async (body) => {
    if (body.length < MIB) return body;
    most = Math.max(most, ++held);
    for (let i = 0; i < 5; i++) assert.is(await post('/propose', 10), 200);
    held -= 1;
    return new Uint8Array(0);
  };
  assert.equal(await Promise.all([1, 2, 3, 4].map(() => post('/propose', MIB))), [200, 200, 200, 200]);
  assert.is(most, 1);
});

test('an upload that is broken off frees its room', async () => {
  const socket = connect(endpoint.address.port, '127.0.0.1');
  socket.end(head('/propose', MIB) + 'x'.repeat(MIB / 2));
  await once(socket.resume(), 'close');
  assert.is(await post('/propose', MIB), 200);
});

test('large reads get 503 while too much is unread, until that client leaves', async () => {
  const value = new Uint8Array(MIB);
  const allRead = new Promise<void>((resolve) => {
    target.answer = async () => {
      if (target.calls.length === 8) resolve();
      // The responses behind an unanswered request stay in the node, however large the socket's buffer is.
      return target.calls.length === 1 ? new Promise(() => {}) : value;
    };
  });
  const socket = connect(endpoint.address.port, '127.0.0.1');
  socket.write(head('/read', 0).repeat(8));
  await allRead;
  assert.equal([await post('/read', 0), await post('/propose', 0)], [503, 200]);
  socket.destroy();
  while ((await post('/read', 0)) === 503);
  for (let i = 0; i < 8; i++) assert.is(await post('/read', 0), 200);
});

test.run();
