/**
 * A probe asks a node for its identity and its list of members without establishing a link. Probes are used to join a
 * cluster, to check a node before it is added, and to announce a newer member set. A node that is waiting to be added
 * answers probes too.
 *
 *   HELLO (probe) │ optional announcement ─▶ node ─▶ HELLO │ description of the cluster ─▶ close
 */

import { isIP } from 'node:net';
import { resolveName } from '../../api/net/name-lookup.ts';
import { REASONS, type Reason } from '../../api/status/link-reasons.ts';
import { GrowingBytes } from '../../base/growing-bytes.ts';
import { HANDSHAKE_MS_MAX } from '../../base/limits.ts';
import type { TlsCertificates } from '../tls/certificates.ts';
import { type Dial, makeDial, type Target } from './dialer.ts';
import { Handshake } from './handshake.ts';
import { decodeHello, encodeHello, HELLO_BYTES, type Hello, type Identity } from './hello.ts';
import { Listener } from './listener.ts';
import { encodeProbe } from './probe-request.ts';

const ANSWER_BYTES_MAX = 1 << 16;

export interface ProbeResult {
  hello: Hello;
  /** The probed node's description of the cluster. It is empty if that node knows no members. */
  about: string;
}

/** The error with which a failed probe is rejected. Its message explains why the node did not answer. */
export class NoAnswer extends Error {
  readonly reason: Reason;

  constructor(reason: Reason, detail: string) {
    super(detail === '' ? REASONS[reason].text : `${REASONS[reason].text} (${detail})`);
    this.reason = reason;
  }
}

/**
 * Starts a listener that answers probes and rejects all other connections until it is closed. Rejects with
 * ERR_SYNOD_LISTEN if the address cannot be bound. `about` returns the description to answer with.
 */
export async function serveProbes(
  material: TlsCertificates | undefined,
  isInsecure: boolean,
  self: Identity,
  listen: { host: string; port: number },
  about = (): string => '',
): Promise<{ port: number; close(): void }> {
  if (material !== undefined) await material.refresh();
  const listener = new Listener(material, isInsecure, {
    onRefused: () => {},
    onLine: (line, release) =>
      void new Handshake(line, {
        ...{ self, about, answersOnly: true, expect: () => undefined },
        ...{ onDone: release, onProbed: release, onFailed: release },
      }),
  });
  const { port } = await listener.listen(listen.host, listen.port);
  return { port, close: () => listener.close() };
}

/**
 * Returns a function that probes other nodes with the certificates that the files hold at that time. Its time limit
 * starts after the lookup of the node's name.
 */
export function createProber(
  material: TlsCertificates | undefined,
  isInsecure: boolean,
  self: Identity,
): (target: Target, withinMs?: number, announcement?: string) => Promise<ProbeResult> {
  const dial = makeDial(material, isInsecure);
  return async (target, withinMs = HANDSHAKE_MS_MAX, announcement = '') => {
    const { addresses, error } = isIP(target.host) === 0 ? await resolveName(target.host) : {};
    if (error !== undefined) throw new NoAnswer('unreachable', `the lookup of ${target.host} failed with ${error}`);
    if (material !== undefined) await material.refresh();
    return await probeNode(dial, { ...target, addresses }, self, withinMs, { announcement });
  };
}

/** Tells a peer that this node is running, although its link is silent. */
export function sendSignOfLife(dial: Dial, target: Target, self: Identity, withinMs: number): void {
  // reason: a peer that cannot be reached times the link out, which is correct.
  probeNode(dial, target, self, withinMs, { isSignOfLife: true }).catch(() => {});
}

/**
 * Asks one node for its identity and its description of the cluster. Resolves to the response, or rejects with
 * NoAnswer. `announcement` is optional text that is sent after the hello.
 */
export function probeNode(
  dial: Dial,
  target: Target,
  self: Identity,
  withinMs: number,
  { announcement = '', isSignOfLife = false } = {},
): Promise<ProbeResult> {
  return new Promise((resolve, reject) => {
    let end = (): void => {};
    const fail = (reason: Reason, detail: string): void => {
      clearTimeout(timer);
      end();
      reject(new NoAnswer(reason, detail));
    };
    const timer = setTimeout(() => {
      cancelDial();
      fail('slow', `${target.host}:${target.port}`);
    }, withinMs);
    const cancelDial = dial(target, {
      onFailed: fail,
      onLine: ({ stream }) => {
        end = () => void stream.destroy();
        const answer = new GrowingBytes();
        stream.on('error', () => {});
        stream.on('data', (part: Buffer) => {
          answer.add(part);
          if (answer.length > ANSWER_BYTES_MAX) fail('tooLong', 'its answer');
        });
        stream.once('close', () => {
          const bytes = answer.take();
          const hello = bytes.length < HELLO_BYTES ? 'notSynod' : decodeHello(bytes.subarray(0, HELLO_BYTES));
          if (typeof hello === 'string') {
            fail(hello, `${target.host}:${target.port}`);
            return;
          }
          clearTimeout(timer);
          resolve({ hello, about: bytes.subarray(HELLO_BYTES).toString() });
        });
        const body = Buffer.from(announcement);
        const request = encodeProbe({ isSignOfLife, announcementBytes: body.length });
        const hello = encodeHello({ ...self, ...request, step: 1, receiverId: target.nodeId, refusal: undefined });
        stream.write(Buffer.concat([hello, body]));
      },
    });
  });
}
