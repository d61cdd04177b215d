/** Proves a set of TLS files by a handshake of the node with itself, in memory, so that OpenSSL is the judge. */
import { Duplex } from 'node:stream';
import { connect, createServer, type SecureContext, type SecureContextOptions, type TLSSocket } from 'node:tls';

/**
 * Resolves with the code of OpenSSL's error, such as CERT_REVOKED, or with undefined if both sides accept each other.
 * `secureContext` must have been made from `options`.
 */
export function findHandshakeError(
  options: SecureContextOptions,
  secureContext: SecureContext,
): Promise<string | undefined> {
  const [near, far] = makeStreamPair();
  const verdict = new Promise<string | undefined>((resolve) => {
    const fail = (error: NodeJS.ErrnoException): void => resolve(error.code ?? error.message);
    const server = createServer({ ...options, requestCert: true, rejectUnauthorized: false });
    server.on('tlsClientError', fail).on('secureConnection', (socket: TLSSocket) => {
      socket.on('error', fail);
      resolve(socket.authorized ? undefined : String(socket.authorizationError));
    });
    server.emit('connection', far);
    connect({ secureContext, socket: near, rejectUnauthorized: true, checkServerIdentity: () => undefined }).on(
      'error',
      fail,
    );
  });
  return verdict.finally(() => {
    near.destroy();
    far.destroy();
  });
}

function makeStreamPair(): Duplex[] {
  const ends: Duplex[] = [1, 0].map(
    (other) =>
      new Duplex({
        read() {},
        write(chunk: Buffer, _encoding, done) {
          // OpenSSL must not be entered again from within its own write.
          process.nextTick(() => ends[other].push(chunk));
          done();
        },
      }),
  );
  return ends;
}
