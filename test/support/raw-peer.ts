/** A fake peer that can send a valid hello, followed by any bytes that a test chooses. */
import { connect, type Socket } from 'node:net';
import { Handshake } from '../../src/transport/connection/handshake.ts';
import type { Identity } from '../../src/transport/connection/hello.ts';
import { lineOver } from './duplex-pair.ts';

/** A connection that ignores errors and keeps reading. `isClosed` becomes true when the other end closes. */
export interface RawPeer {
  socket: Socket;
  received: Buffer[];
  isClosed: boolean;
}

export function dialRaw(port: number, first?: Uint8Array | string): RawPeer {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true });
  const peer: RawPeer = { socket, received: [], isClosed: false };
  socket.on('error', () => {});
  socket.on('data', (chunk: Buffer) => peer.received.push(chunk));
  socket.on('close', () => {
    peer.isClosed = true;
  });
  if (first !== undefined) socket.write(first);
  return peer;
}

/** Opens one stream and completes its handshake as `self`. */
export function dialLane(port: number, self: Identity, nodeId: number, lane: number, link: number): Promise<RawPeer> {
  return new Promise((resolve, reject) => {
    const socket = connect({ host: '127.0.0.1', port, noDelay: true });
    new Handshake(
      lineOver(socket),
      {
        self,
        expect: (id) => ({ nodeId: id, incarnation: 0, bootCounter: 0 }),
        onFailed: ({ reason }) => reject(new Error(reason)),
        onDone: () => {
          const peer: RawPeer = { socket, received: [], isClosed: false };
          socket.on('data', (chunk: Buffer) => peer.received.push(chunk));
          socket.on('close', () => {
            peer.isClosed = true;
          });
          socket.resume();
          resolve(peer);
        },
      },
      { nodeId, lane, linkNumber: link },
    );
  });
}
