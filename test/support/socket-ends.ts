/** The two ends of a real connection on loopback, made by the transport's own dialer and listener. */
import type { Duplex } from 'node:stream';
import { makeDial } from '../../src/transport/connection/dialer.ts';
import { Listener } from '../../src/transport/connection/listener.ts';
import { TlsCertificates } from '../../src/transport/tls/certificates.ts';
import { TestCertificates } from './certificates.ts';
import { until } from './until.ts';

/** Calls `use` with the dialing and the accepting end, and closes both afterwards. */
export async function withSockets(kind: 'tcp' | 'tls', use: (ends: [Duplex, Duplex]) => Promise<void>): Promise<void> {
  const certificates = kind === 'tls' ? await TestCertificates.make() : undefined;
  const material = certificates && (await TlsCertificates.load(await certificates.node(1)));
  certificates?.remove();
  let dialed: Duplex | undefined;
  let accepted: Duplex | undefined;
  const listener = new Listener(material, false, { onLine: ({ stream }) => (accepted = stream), onRefused: () => {} });
  const address = await listener.listen('127.0.0.1', 0);
  makeDial(material, false)(
    { nodeId: 1, ...address },
    { onLine: ({ stream }) => (dialed = stream), onFailed: () => {} },
  );
  try {
    await until(() => dialed !== undefined && accepted !== undefined);
    await use([dialed as Duplex, accepted as Duplex]);
  } finally {
    dialed?.destroy();
    listener.close();
  }
}
