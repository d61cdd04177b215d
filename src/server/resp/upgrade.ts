/**
 * Handles the HTTP Upgrade request with which the `synod/client` library switches a connection on the HTTP port to
 * RESP, the Redis wire protocol.
 */
import { IncomingMessage, STATUS_CODES } from 'node:http';
import type { Socket } from 'node:net';
import { UPGRADE_PROTOCOL } from '../../api/resp-runs.ts';
import { SynodError } from '../../base/errors.ts';
import { bearerTokenOf } from '../http/auth.ts';
import { AccessDenied } from '../http/rejections.ts';
import { RunConnection } from './run-connection.ts';
import type { RespServer } from './server.ts';

const LINGER_MS = 1000;
const WANTS_UPGRADE = Symbol('wantsUpgrade');

/**
 * An HTTP request whose `upgrade` property is true only if it asks for Synod's own protocol. By default, Node.js passes
 * every request with an Upgrade header to the server's 'upgrade' listener. But curl and Java add `Upgrade: h2c` to
 * ordinary requests, which must still be served as HTTP.
 */
export class UpgradableRequest extends IncomingMessage {
  /**
   * Stores the value that Node.js assigns to `upgrade`. It is not a private field, because the base constructor makes
   * that assignment before private fields exist.
   */
  declare [WANTS_UPGRADE]: boolean | null;

  get upgrade(): boolean {
    if (this[WANTS_UPGRADE] !== true) return false;
    return this.method === 'GET' && this.url === '/routing' && this.headers.upgrade?.toLowerCase() === UPGRADE_PROTOCOL;
  }

  set upgrade(value: boolean | null) {
    this[WANTS_UPGRADE] = value;
  }
}

/**
 * Answers an upgrade request with 101 and hands the socket to `server`, or answers with an error and closes it.
 *
 * @param checkHost Throws AccessDenied if the request is for a host name that the endpoint does not serve.
 * @returns The HTTP status.
 */
export function acceptUpgrade(
  server: RespServer,
  request: IncomingMessage,
  head: Buffer,
  checkHost: () => void,
): number {
  const { socket } = request;
  socket.on('error', () => {});
  try {
    checkHost();
    if (request.headers.origin !== undefined)
      throw new AccessDenied(403, 'host', 'A web page may not open this protocol. Remove the Origin header.');
    server.access?.admit(request, 'read');
    if (server.isClosing) throw new SynodError('ERR_SYNOD_UNREACHABLE', 'The node is shutting down. Try another node.');
    if (!server.hasCapacity()) throw tooManyConnections(server.limits.connectionsMax);
  } catch (error) {
    if (error instanceof AccessDenied)
      server.rejections.add(error.reason, socket.remoteAddress, 'GET /routing', error.message);
    return refuse(socket, error as AccessDenied | SynodError);
  }
  socket.write(`HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: ${UPGRADE_PROTOCOL}\r\n\r\n`);
  if (head.length > 0) socket.unshift(head);
  server.add(new RunConnection(server, socket, bearerTokenOf(request)));
  return 101;
}

function tooManyConnections(max: number): SynodError {
  const message = `The node already has ${max} client connections. Try another node, or raise resp.connectionsMax.`;
  return new SynodError('ERR_SYNOD_FULL', message);
}

function refuse(socket: Socket, error: AccessDenied | SynodError): number {
  const status = error instanceof AccessDenied ? error.status : 503;
  const body = `${JSON.stringify({ error: { code: error.code, message: error.message, retryable: status === 503 } })}\n`;
  const headers = [
    `HTTP/1.1 ${status} ${STATUS_CODES[status]}`,
    'connection: close',
    'content-type: application/json',
    `content-length: ${Buffer.byteLength(body)}`,
    ...(status === 401 ? ['www-authenticate: Bearer'] : []),
  ];
  const timer = setTimeout(() => socket.destroy(), LINGER_MS);
  socket.once('close', () => clearTimeout(timer));
  socket.resume().end(`${headers.join('\r\n')}\r\n\r\n${body}`);
  return status;
}
