/** Writes to a socket's descriptor mix with those of its stream. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Socket } from 'node:net';
import { PassThrough } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { writeDirectly } from '../../../../src/transport/channel/direct-write.ts';

const test = suite('transport/channel/direct-write');

test('a stream without a descriptor takes nothing', () => {
  assert.is(writeDirectly(new PassThrough(), new Uint8Array(8), 8), 0);
});

async function connectPair(): Promise<[Socket, Socket]> {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const socket = connect((server.address() as AddressInfo).port, '127.0.0.1');
  const [[peer]] = await Promise.all([once(server, 'connection'), once(socket, 'connect')]);
  server.close();
  return [socket, peer];
}

test('no bytes overtake those that the stream still holds, although the kernel has room', async () => {
  const [socket, peer] = await connectPair();
  socket.cork();
  socket.write('first ');
  const second = Buffer.from('second');
  socket.end(second.subarray(writeDirectly(socket, second, second.length)));
  assert.is(String(await buffer(peer)), 'first second');
});

test('the bytes keep their order when the kernel fills up, and a closed socket takes none', async () => {
  const [socket, peer] = await connectPair();
  const chunks: Buffer[] = [];
  let direct = 0;
  while (socket.writableLength < 100_000) {
    const chunk = Buffer.alloc(30_001, chunks.length);
    chunks.push(chunk);
    const sent = writeDirectly(socket, chunk, chunk.length);
    if (sent < chunk.length) socket.write(chunk.subarray(sent));
    direct += sent;
  }
  socket.end();
  assert.ok((await buffer(peer)).equals(Buffer.concat(chunks)));
  assert.is(direct > 0, process.platform !== 'win32');
  assert.is(writeDirectly(socket.destroy(), chunks[0], 1), 0);
});

test.run();
