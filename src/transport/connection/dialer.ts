/**
 * Opens connections to peers, with TLS if the node has certificates. Callers resolve the host name before every
 * attempt, because container addresses change, and start their deadlines afterwards.
 */
import type { LookupAddress } from 'node:dns';
import { connect as connectPlain, type LookupFunction, type Socket } from 'node:net';
import { connect as connectTls, type TLSSocket } from 'node:tls';
import { isLoopback } from '../../api/net/loopback.ts';
import { socketLookup } from '../../api/net/name-lookup.ts';
import type { Reason } from '../../api/status/link-reasons.ts';
import type { TlsCertificates } from '../tls/certificates.ts';
import { namesNode, nodeName } from '../tls/identity.ts';
import { describeError, type PeerSocket, reasonOfError } from './peer-socket.ts';

/** The part of a node's certificates that a connection needs. It can be copied to another thread. */
export type Credentials = Pick<TlsCertificates, 'options' | 'clusterName'>;

export interface Target {
  nodeId: number;
  host: string;
  port: number;
  /** The addresses of `host`, if it is a name that the caller has resolved. */
  addresses?: LookupAddress[] | undefined;
}

/**
 * A member's address. If this node's settings and the cluster's member set give different addresses, `elsewhere` holds
 * the second address.
 */
export interface Elsewhere {
  host: string;
  port: number;
  elsewhere?: { host: string; port: number } | undefined;
}

/**
 * Swaps a member's two addresses, if it has two, so that the next attempt tries the other address. This is safe because
 * the handshake verifies which node answers.
 */
export function turnElsewhere(member: Elsewhere): void {
  const { host, port, elsewhere } = member;
  if (elsewhere !== undefined) Object.assign(member, elsewhere, { elsewhere: { host, port } });
}

export interface DialEvents {
  onLine(line: PeerSocket): void;
  onFailed(reason: Reason, detail: string): void;
}

/**
 * Opens one connection to `target`, and later calls either `onLine` with the connected socket or `onFailed`. Returns a
 * function that cancels the attempt.
 */
export type Dial = (target: Target, events: DialEvents) => () => void;

/**
 * Returns a function that opens connections to peers. Without certificates (`material`), connections are unencrypted,
 * and are allowed only to loopback addresses unless `isInsecure` is set.
 */
export function makeDial(material: Credentials | undefined, isInsecure: boolean): Dial {
  return (target, events) => {
    const socket = material === undefined ? openPlain(target) : openTls(target, material);
    let isOver = false;
    const fail = (reason: Reason, detail: string): void => {
      if (isOver) return;
      isOver = true;
      socket.destroy();
      events.onFailed(reason, detail);
    };
    const onError = (error: unknown): void => fail(reasonOfError(error), describeError(error));
    socket.on('error', onError);
    socket.once('close', () => fail('closed', 'while connecting'));
    socket.once(material === undefined ? 'connect' : 'secureConnect', () => {
      if (isOver) return;
      const address = socket.remoteAddress;
      // A socket that has already been reset has no address.
      if (address === undefined) {
        fail('closed', 'while connecting');
        return;
      }
      if (material === undefined && !isInsecure && !isLoopback(address)) {
        fail('plainText', `to ${address}: give the node certificates (tls), or set insecure`);
        return;
      }
      isOver = true;
      socket.setNoDelay(true);
      events.onLine(lineOf(socket, material, address));
    });
    // Return the function that cancels the attempt. It does not close a socket that has already connected and been
    // passed to `onLine`, because the handshake then owns the socket and may still be sending a rejection.
    return () => {
      if (isOver) return;
      isOver = true;
      socket.destroy();
    };
  };
}

function lookupFor({ addresses }: Target): LookupFunction {
  return socketLookup(addresses && (async () => ({ addresses })));
}

function openPlain(target: Target): Socket {
  return connectPlain({ host: target.host, port: target.port, lookup: lookupFor(target), noDelay: true });
}

/** Opens a TLS connection. The TLS handshake fails unless the server's certificate names the node that was dialed. */
function openTls(target: Target, material: Credentials): TLSSocket {
  const { host, port, nodeId } = target;
  return connectTls({
    ...material.options,
    host,
    port,
    lookup: lookupFor(target),
    servername: nodeName(nodeId, material.clusterName),
    rejectUnauthorized: true,
    checkServerIdentity: (_host, certificate) =>
      namesNode(certificate, nodeId, material.clusterName, Date.now()) ? undefined : new WrongNode(nodeId),
  });
}

/** The error for a peer certificate that is valid but names a different node than the one that was dialed. */
class WrongNode extends Error {
  readonly code = 'ERR_TLS_CERT_ALTNAME_INVALID';

  constructor(nodeId: number) {
    super(`the certificate does not name node ${nodeId}`);
  }
}

/** Wraps a connected socket as a `PeerSocket`. Both the dialing and the accepting node use this function. */
export function lineOf(socket: Socket | TLSSocket, material: Credentials | undefined, address: string): PeerSocket {
  return {
    stream: socket,
    kind: material === undefined ? 'tcp' : 'tls',
    address,
    isNode: (nodeId) =>
      material === undefined ||
      namesNode((socket as TLSSocket).getPeerCertificate(), nodeId, material.clusterName, Date.now()),
  };
}
