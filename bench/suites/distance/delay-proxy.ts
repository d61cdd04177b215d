/** A TCP proxy on loopback that delays both directions. It loses nothing, and limits neither bandwidth nor bytes in flight. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net';
import { Bench } from 'tinybench';
import type { Closers } from '../calls/setup.ts';

export const HOST = '127.0.0.1';

/** Returns the port of a proxy that adds about `roundTripMs` to a round trip to `port`. */
export function openProxy(port: number, roundTripMs: number, stack: Closers): Promise<number> {
  const server = createServer({ noDelay: true }, (near) => {
    const far = connect({ port, host: HOST, noDelay: true });
    relay(near, far, roundTripMs / 2);
    relay(far, near, roundTripMs / 2);
  });
  return listen(server, stack);
}

/** Returns the median round trip through such a proxy, in milliseconds. Timers make it longer than the nominal one. */
export async function measureRoundTrip(roundTripMs: number, stack: Closers): Promise<number> {
  const echo = createServer({ noDelay: true }, (socket) => socket.on('error', () => {}).pipe(socket));
  const port = await openProxy(await listen(echo, stack), roundTripMs, stack);
  const socket = connect({ port, host: HOST, noDelay: true });
  const exchange = (): Promise<unknown> => {
    socket.write('?');
    return once(socket, 'data');
  };
  const bench = new Bench({ time: 200, iterations: 5, warmup: false, throws: true });
  const [{ result }] = await bench
    .add('echo', exchange, { async: true })
    .run()
    .finally(() => socket.destroy());
  if (result.state !== 'completed') throw new Error(`The echo did not complete: its state is ${result.state}.`);
  return result.latency.p50;
}

function relay(from: Socket, to: Socket, ms: number): void {
  // Timers of equal duration fire in order.
  from.on('data', (bytes) => setTimeout(() => to.write(bytes), ms));
  from.on('close', () => setTimeout(() => to.destroy(), ms));
  from.on('error', () => {});
}

async function listen(server: Server, stack: Closers): Promise<number> {
  await once(server.listen(0, HOST), 'listening');
  stack.push(() => void server.close());
  return (server.address() as AddressInfo).port;
}
