/** The stand-in reaches the peers of a blocked thread on connections of its own. */
import { rmSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import threads from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WORKER_WORDS } from '../../../../src/rings/layout.ts';
import { Handshake } from '../../../../src/transport/connection/handshake.ts';
import type { Hello } from '../../../../src/transport/connection/hello.ts';
import { Listener } from '../../../../src/transport/connection/listener.ts';
import { TlsCertificates } from '../../../../src/transport/tls/certificates.ts';
import { StandIn } from '../../../../src/transport/worker/stand-in.ts';
import { TestCertificates } from '../../../support/certificates.ts';
import { until } from '../../../support/until.ts';

const workerBlock = new SharedArrayBuffer(4 * WORKER_WORDS);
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
    standIn.report({
      self,
      workerBlock,
      targets,
      credentials: { options: own.options, clusterName: '' },
      isInsecure: false,
    });
    await until(() => signs.length >= 2);
    assert.equal([signs[1].nodeId, signs[1].incarnation, signs[1].bootCounter], [1, 50, 3]);
  } finally {
    await standIn.close();
    listener.close();
  }
});

test('a thread that cannot be created causes one warning and no exception', async () => {
  const warnings: string[] = [];
  const standIn = new StandIn((text) => warnings.push(text));
  const self = { clusterId: 1, nodeId: 1, incarnation: 50, bootCounter: 3, shards: 1 };
  const targets = [{ nodeId: 2, host: '127.0.0.1', port: 0 }];
  const { Worker } = threads;
  threads.Worker = class {
    constructor() {
      throw new Error('EAGAIN');
    }
  } as never;
  syncBuiltinESMExports();
  try {
    for (let count = 0; count < 2; count++)
      standIn.report({ self, workerBlock, targets, credentials: undefined, isInsecure: true });
  } finally {
    threads.Worker = Worker;
    syncBuiltinESMExports();
    await standIn.close();
  }
  assert.is(warnings.length, 1);
  assert.match(warnings[0], 'EAGAIN');
});

test.run();
