/** One node asks another who it is, without a link. */
import { copyFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { createProber, NoAnswer, serveProbes } from '../../../../src/transport/connection/probe.ts';
import { decodeProbe, encodeProbe } from '../../../../src/transport/connection/probe-request.ts';
import { TlsCertificates } from '../../../../src/transport/tls/certificates.ts';
import { TestCertificates } from '../../../support/certificates.ts';

const SELF = { clusterId: 7, nodeId: 4, incarnation: 99, bootCounter: 1, shards: 2 };
const ASKER = { clusterId: 0, nodeId: 1, incarnation: 5, bootCounter: 1, shards: 1 };
const HERE = { host: '127.0.0.1', port: 0 };
const ask = createProber(undefined, false, ASKER);

const test = suite('transport/connection/probe');

test('a waiting node reports its identity, even to members of another cluster', async () => {
  const waiting = await serveProbes(undefined, false, SELF, HERE);
  const { hello, about } = await ask({ nodeId: 4, host: HERE.host, port: waiting.port });
  waiting.close();
  assert.equal([hello.nodeId, hello.incarnation, hello.clusterId, hello.shards, about], [4, 99, 7, 2, '']);
});

test('a probe uses the fields of a hello as earlier releases do', () => {
  for (const [request, fields] of [
    [
      { isSignOfLife: true, announcementBytes: 0 },
      { isProbe: true, lane: 1, linkNumber: 0 },
    ],
    [
      { isSignOfLife: false, announcementBytes: 30 },
      { isProbe: true, lane: 0, linkNumber: 30 },
    ],
  ] as const)
    assert.equal([encodeProbe(request), decodeProbe(fields)], [fields, request]);
  assert.is(decodeProbe({ lane: 1, linkNumber: 30 }), undefined);
});

test('a missing node is distinguished from a different node', async () => {
  const reasonOf = async (port: number): Promise<string> => {
    try {
      await ask({ nodeId: 4, host: HERE.host, port }, 2000);
      return 'answered';
    } catch (error) {
      return error instanceof NoAnswer ? error.reason : String(error);
    }
  };
  const server = createServer((socket) => socket.resume().end('HTTP/1.1 400 Bad Request'));
  const port = await new Promise<number>((resolve) => {
    server.listen(HERE, () => resolve((server.address() as { port: number }).port));
  });
  assert.is(await reasonOf(port), 'notSynod');
  await new Promise((resolve) => {
    server.close(resolve);
  });
  assert.is(await reasonOf(port), 'unreachable');
});

test('probes and their answers use certificates that were renewed after the start', async () => {
  const [old, renewed] = await Promise.all([TestCertificates.make(), TestCertificates.make()]);
  const renewedSince = async (nodeId: number): Promise<TlsCertificates> => {
    const [files, next] = [await old.node(nodeId), await renewed.node(nodeId)];
    const material = await TlsCertificates.load(files);
    for (const name of ['ca', 'certificate', 'key'] as const) copyFileSync(next[name], files[name]);
    return material;
  };
  const fresh = async (nodeId: number) => TlsCertificates.load(await renewed.node(nodeId));
  try {
    for (const [asker, answerer] of [
      [await renewedSince(1), await fresh(4)],
      [await fresh(1), await renewedSince(4)],
    ]) {
      const waiting = await serveProbes(answerer, false, SELF, HERE);
      const probing = createProber(asker, false, ASKER)({ nodeId: 4, host: HERE.host, port: waiting.port });
      assert.is((await probing.finally(waiting.close)).hello.nodeId, 4);
    }
  } finally {
    old.remove();
    renewed.remove();
  }
});

test.run();
