/**
 * Makes a connected socket read into one buffer again and again. By default Node.js allocates 64 KiB for every read,
 * and under bulk load the page faults and garbage collections for those cost more than the reads.
 *
 * This is what the `onread` option of `net.connect` does. Node.js offers that option neither for accepted sockets nor
 * after a handshake has been read from the stream, so this module sets the fields that the option sets. If a stream
 * lacks any of them, it is left alone and goes on emitting 'data'.
 */

import type { Duplex } from 'node:stream';
import { engineCallback } from '../../base/engine-failure.ts';

const KEPT_BUFFER = Symbol('kept buffer');

interface SocketFields {
  _handle?: { useUserBuffer?(buffer: Uint8Array): void } | null;
  [field: symbol]: unknown;
}

/**
 * Passes everything that `stream` receives from now on to `onRead`, instead of emitting 'data'. Returns false, and
 * changes nothing, if the stream does not support that. No unread data may be waiting in the stream.
 *
 * @param buffer Each read overwrites its start.
 * @param onRead Gets the number of bytes read. If it returns false, reading stops until `stream.resume()`.
 */
export function readIntoOneBuffer(stream: Duplex, buffer: Uint8Array, onRead: (size: number) => boolean): boolean {
  const socket = stream as unknown as SocketFields;
  const symbols = Object.getOwnPropertySymbols(stream);
  const [bufferField, callbackField, generatorField] = ['kBuffer', 'kBufferCb', 'kBufferGen'].map((name) =>
    symbols.find((symbol) => symbol.description === name && socket[symbol] === null),
  );
  if (bufferField === undefined || callbackField === undefined || generatorField === undefined) return false;
  if (typeof socket._handle?.useUserBuffer !== 'function') return false;
  // The handle holds only the buffer's address. This field keeps the buffer alive for as long as the socket.
  socket[KEPT_BUFFER] = buffer;
  // Reads, `pause` and `resume` need this field to be set. It holds a placeholder, because Node.js 26.15 throws on
  // shared memory here. The socket must not be reconnected, because its new handle would read into the placeholder.
  socket[bufferField] = new Uint8Array(0);
  socket[callbackField] = engineCallback(onRead);
  socket._handle.useUserBuffer(buffer);
  return true;
}
