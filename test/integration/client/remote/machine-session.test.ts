/** Numbered commands for a user's machine, sent to real nodes. */
import { once } from 'node:events';
import { type AddressInfo, connect, createServer } from 'node:net';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient, structured } from '../../../../src/client/index.ts';
import { codeOf } from '../../../support/code-of.ts';
import { NodeCluster } from '../../../support/node-cluster.ts';
import { freePorts } from '../../../support/node-process.ts';
import ledger from '../../examples/ledger.ts';

const machine = new URL('../../examples/ledger.js', import.meta.url).href;
const PAY = structured.encode({ from: 'cash', to: 'ann', amount: 30 });
const paid = (reply: Uint8Array): number => -(structured.decode(reply.subarray(1)) as { balance: number }).balance;
const clientOf = (...ports: number[]) =>
  openClient({ url: ports.map((port) => `http://127.0.0.1:${port}`), timeoutMs: 60_000 });

/** Forwards requests, and breaks the connection instead of returning the reply to a command. */
const losingReplies = (port: number) =>
  createServer((socket) => {
    const node = connect(port, '127.0.0.1').on('error', () => socket.destroy());
    socket.on('error', () => {}).on('close', () => node.destroy());
    socket
      .pipe(node)
      .on('data', (bytes: Buffer) => (bytes.includes('octet-stream') ? socket.destroy() : socket.write(bytes)));
  }).listen(0, '127.0.0.1');

const test = suite('client/machine-session');

test('a command is applied once if its reply is lost or its node is killed', async () => {
  const cluster = await NodeCluster.make(3, { shards: 1, workers: 1, machine });
  const ports = await freePorts(3);
  const proxy = losingReplies(ports[0]);
  try {
    await once(proxy, 'listening');
    const lossy = (proxy.address() as AddressInfo).port;
    await Promise.all(
      ports.map((port, i) => cluster.start(i, { bootstrap: true, client: { listen: `127.0.0.1:${port}` } })),
    );
    await cluster.ready();
    // A client also asks its next node if one is slow, so only a client that reaches a single node is sure of a reply.
    await using same = clientOf(lossy, ports[0]);
    const session = await same.machineSession({ key: 'bank' });
    assert.is(paid(await session.propose(1, PAY)), 30);
    await using other = clientOf(lossy, ports[1]);
    const resumed = await other.machineSession({ token: session.token });
    assert.is(resumed.lastApplied, 1);
    // The second node has the reply only if it has overtaken the first.
    const second = await resumed.propose(2, PAY).then(paid, ({ code }) => code);
    assert.ok(second === 'ERR_SYNOD_REPLY_EVICTED' || second === 60, `command 2 gave ${second}`);
    assert.is(paid(await session.propose(3, PAY)), 90);
    await cluster.kill(0);
    assert.is(await codeOf(resumed.propose(3, PAY)), 'ERR_SYNOD_REPLY_EVICTED');
    assert.is(paid(await resumed.propose(4, PAY)), 120);
    await using typed = openClient({ url: `http://127.0.0.1:${ports[1]}`, timeoutMs: 60_000, machine: ledger });
    const inValues = await typed.machineSession({ key: 'bank', token: session.token });
    const reply = await inValues.propose(inValues.lastApplied + 1, { from: 'cash', to: 'ann', amount: 30 });
    assert.equal(reply, { ok: true, balance: -150 });
    await resumed.close();
  } finally {
    proxy.close();
    await cluster.close();
  }
});

test.run();
