import { once } from 'node:events';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { serve } from '../../../support/kv-endpoint.ts';

const test = suite('server/http/closing');

test('a closing endpoint ends a connection that never becomes idle, after an answer', async () => {
  const { endpoint, url } = await serve();
  const { host, hostname, port } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.write(`PUT /kv/a HTTP/1.1\r\nhost: ${host}\r\nexpect: 100-continue\r\ncontent-length: 1\r\n\r\n`);
  await once(socket, 'readable');
  const closing = endpoint.close(60_000);
  socket.write(`xGET /kv/b HTTP/1.1\r\nhost: ${host}\r\n\r\n`);
  const answers = (await text(socket)).split('HTTP/1.1 ');
  assert.match(answers.at(-1) as string, /^404 .*\r\nconnection: close\r\n/s);
  await closing;
});

test.run();
