/**
 * Handles the HTTP Upgrade request with which the `synod/client` library switches a connection on the HTTP port to
 * RESP, the Redis wire protocol.
 */

import { type IncomingMessage, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import { SynodError } from '../../base/errors.ts';
import { UPGRADE_PROTOCOL } from '../../wire/resp-runs.ts';
import { bearerTokenOf } from '../auth.ts';
import { AccessDenied } from '../rejections.ts';
import type { UpgradeTarget } from '../upgrade-target.ts';
import { RunConnection } from './run-connection.ts';
import type { RespServer } from './server.ts';

const LINGER_MS = 1000;

/** Lets an HTTP server hand its upgraded connections to `server`. */
export function upgradeTo(server: RespServer): UpgradeTarget {
  return {
    rejections: server.rejections,
    accept: (request, head, check) => acceptUpgrade(server, request, head, check),
    renewAccess: (access) => server.renewAccess(access),
    samples: () => server.samples(),
    close: (withinMs) => server.close(withinMs),
  };
}

function acceptUpgrade(server: RespServer, request: IncomingMessage, head: Buffer, check: () => void): number {
  const { socket } = request;
  socket.on('error', () => {});
  try {
    check();
    if (request.headers.origin !== undefined)
      throw new AccessDenied(403, 'host', 'A web page may not open this protocol. Remove the Origin header.');
    server.access?.admit(request, 'read');
    if (server.isClosing) throw new SynodError('ERR_SYNOD_UNREACHABLE', 'The node is shutting down. Try another node.');
    if (!server.hasCapacity(socket)) throw tooManyConnections(server, socket);
  } catch (error) {
    if (error instanceof AccessDenied)
      server.rejections.add(error.reason, socket.remoteAddress, 'GET /routing', error.message);
    return refuse(request, error as AccessDenied | SynodError);
  }
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: ${UPGRADE_PROTOCOL}\r\n\r\n`);
  if (head.length > 0) socket.unshift(head);
  server.add(new RunConnection(server, socket, bearerTokenOf(request)));
  return 101;
}

function tooManyConnections({ files, limits }: RespServer, socket: Socket): SynodError {
  const message = files.admitsLasting(socket)
    ? `The node already has ${limits.connectionsMax} client connections. Try another node, or raise resp.connectionsMax.`
    : `The connection was refused because ${files.shortage}. Try another node, or raise that limit.`;
  return new SynodError('ERR_SYNOD_FULL', message);
}

function refuse(request: IncomingMessage, error: AccessDenied | SynodError): number {
  const { socket } = request;
  const { code, message } = error instanceof AccessDenied ? error.reportTo(request) : error;
  const status = error instanceof AccessDenied ? error.status : 503;
  const body = `${JSON.stringify({ error: { code, message, retryable: code !== 'ERR_SYNOD_ACCESS' } })}\n`;
  const own = { ...(error instanceof AccessDenied && error.headers), connection: 'close' };
  const headers = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
    ...Object.entries(own).map(([name, value]) => `${name}: ${value}`),
    'content-type: application/json',
    `content-length: ${Buffer.byteLength(body)}`,
    ...(status === 401 ? ['www-authenticate: Bearer'] : []),
  ];
  const timer = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once('close', () => clearTimeout(timer));
  socket.resume().end(`${headers.join('\r\n')}\r\n\r\n${body}`);
  return status;
}
