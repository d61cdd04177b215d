/**
 * Keeps clients from taking the file descriptors that the log, snapshots, threads and links need (`ulimit -n`). The
 * system gives each new socket the lowest free descriptor, so its number shows that all lower ones are in use, whether
 * by Synod or by the application.
 */
import type { Socket } from 'node:net';
import { readSoftLimit } from '../platform/process-limits.ts';

/** No client connection may have a descriptor beyond this share of the limit. */
const CLIENTS_SHARE = 7 / 8;
/** Connections that stay open are refused earlier, so that probes and operators can still connect. */
const LASTING_SHARE = 13 / 16;

export class OpenFiles {
  readonly #limit = readSoftLimit('open files');

  /** The cause of a refusal, for error messages and the log. */
  get shortage(): string {
    return `the process is near its limit of ${this.#limit} open files (ulimit -n, LimitNOFILE)`;
  }

  /** True if a newly accepted connection may be served. */
  admits(socket: Socket): boolean {
    return descriptorOf(socket) < CLIENTS_SHARE * this.#limit;
  }

  /** True if a connection may stay open indefinitely. */
  admitsLasting(socket: Socket): boolean {
    return descriptorOf(socket) < LASTING_SHARE * this.#limit;
  }
}

/** Node.js has no public way to read a socket's descriptor. A socket without one is never refused. */
function descriptorOf(socket: Socket): number {
  return (socket as { _handle?: { fd?: number } | null })._handle?.fd ?? -1;
}
