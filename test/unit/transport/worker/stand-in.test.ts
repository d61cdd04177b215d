/** The stand-in reaches the peers of a blocked thread on connections of its own. */
import { rmSync } from 'node:fs';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Handshake } from '../../../../src/transport/connection/handshake.ts';
import type { Hello } from '../../../../src/transport/connection/hello.ts';
import { Listener } from '../../../../src/transport/connection/listener.ts';
import { TlsCertificates } from '../../../../src/transport/tls/certificates.ts';
import { StandIn } from '../../../../src/transport/worker/stand-in.ts';
import { TestCertificates } from '../../../support/certificates.ts';
import { until } from '../../../support/until.ts';

const test = suite('transport/worker/stand-in');

test('once the reports stop, it sends signs of life again and again, authenticated by TLS', async () => {
  const certificates = await TestCertificates.make();
  const own = await TlsCertificates.load(await certificates.node(1));
  const other = await TlsCertificates.load(await certificates.node(2));
  rmSync(certificates.directory, { recursive: true });
  const self = { clusterId: 1, nodeId: 1, incarnation: 50, bootCounter: 3, shards: 1 };
  const signs: Hello[] = [];
  const listener = new Listener(other, false, {
    onRefused: () => {},
    onLine: (line, release) =>
      void new Handshake(line, {
        ...{ self: { ...self, nodeId: 2 }, expect: () => undefined, onDone: release, onFailed: release },
        onSignOfLife: (hello) => signs.push(hello),
      }),
  });
  const standIn = new StandIn(assert.unreachable);
  try {
    const targets = [{ nodeId: 2, ...(await listener.listen('127.0.0.1', 0)) }];
    standIn.report({ self, targets, credentials: { options: own.options, clusterName: '' }, isInsecure: false });
    await until(() => signs.length >= 2);
    assert.equal([signs[1].nodeId, signs[1].incarnation, signs[1].bootCounter], [1, 50, 3]);
  } finally {
    await standIn.close();
    listener.close();
  }
});

test.run();
