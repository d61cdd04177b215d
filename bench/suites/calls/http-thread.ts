/**
 * The worker thread that generates HTTP load for the calls suite. For each `HttpLoad` message, it keeps one request in
 * flight per connection, and then posts back the measured requests per second.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { parentPort } from 'node:worker_threads';

export interface HttpLoad {
  port: number;
  connections: number;
  ms: number;
}

const REQUEST = Buffer.from('PUT / HTTP/1.1\r\nHost: bench\r\nContent-Length: 0\r\n\r\n');

async function requestsUntil(end: number, port: number): Promise<number> {
  const socket = connect({ port, host: '127.0.0.1', noDelay: true });
  let count = 0;
  do {
    socket.write(REQUEST);
    // The response has no body, so a single 'data' event delivers all of it.
    const status = (await once(socket, 'data'))[0].toString('latin1', 9, 12);
    if (status !== '204') throw new Error(`A put failed with HTTP status ${status}.`);
    count += 1;
  } while (performance.now() < end);
  socket.destroy();
  return count;
}

parentPort?.on('message', async ({ port, connections, ms }: HttpLoad) => {
  const start = performance.now();
  const counts = await Promise.all(Array.from({ length: connections }, () => requestsUntil(start + ms, port)));
  parentPort?.postMessage((1000 * counts.reduce((sum, count) => sum + count)) / (performance.now() - start));
});
