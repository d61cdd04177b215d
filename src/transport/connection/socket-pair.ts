/**
 * Pairs the two sockets of a connection, one for the bulk stream and one for the control stream. Each socket has its
 * own handshake, and both must present the same link number, which identifies the connection. A socket with a different
 * number replaces the waiting one, because the peer has begun a new attempt.
 *
 *   stream 0, number N ─┐
 *   stream 1, number N ─┴▶ complete
 */
import type { PeerSocket } from './peer-socket.ts';

export class SocketPair {
  #linkNumber = -1;
  #lines: [PeerSocket | undefined, PeerSocket | undefined] = [undefined, undefined];
  #sinceMs = 0;

  /**
   * Adds a socket that has finished its handshake. Returns both sockets, in stream order, once the pair is complete.
   */
  add(
    line: PeerSocket,
    lane: number,
    linkNumber: number,
    nowMs: number,
  ): readonly [PeerSocket, PeerSocket] | undefined {
    if (linkNumber !== this.#linkNumber || this.#lines[lane] !== undefined) this.drop();
    if (this.#lines[1 - lane] === undefined) this.#sinceMs = nowMs;
    this.#linkNumber = linkNumber;
    this.#lines[lane] = line;
    const [bulk, control] = this.#lines;
    if (bulk === undefined || control === undefined) return undefined;
    this.#lines = [undefined, undefined];
    this.#linkNumber = -1;
    return bulk.stream.destroyed || control.stream.destroyed ? this.#tooLate([bulk, control]) : [bulk, control];
  }

  /**
   * Closes a socket that has been waiting since before `sinceMs` for the other socket of its pair. Returns true if a
   * socket was closed.
   */
  expire(sinceMs: number): boolean {
    if (this.#linkNumber < 0 || this.#sinceMs >= sinceMs) return false;
    this.drop();
    return true;
  }

  drop(): void {
    for (const line of this.#lines) line?.stream.destroy();
    this.#lines = [undefined, undefined];
    this.#linkNumber = -1;
  }

  #tooLate(lines: readonly PeerSocket[]): undefined {
    for (const { stream } of lines) stream.destroy();
    return undefined;
  }
}
