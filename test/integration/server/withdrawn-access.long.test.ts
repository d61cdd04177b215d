/** Crosses every kind of connection with every way to withdraw access. A bystander must keep its connections. */
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, get, type RequestOptions } from 'node:https';
import { setTimeout as delay } from 'node:timers/promises';
import { type ConnectionOptions, connect, createSecureContext, type SecureContext, type TLSSocket } from 'node:tls';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeEndpoint } from '../../../src/api/net/endpoints.ts';
import { signNode, validFor } from '../../../src/cli/commands/cert-authority.ts';
import { openClient } from '../../../src/client/client.ts';
import { kv } from '../../../src/store/open.ts';
import { makeDial } from '../../../src/transport/connection/dialer.ts';
import { probeNode } from '../../../src/transport/connection/probe.ts';
import { AccessStage, BYSTANDER_RULE, type Expiring, makeParties, TOKEN } from '../../support/access-stage.ts';
import { makeList } from '../../support/certificates.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/server/withdrawn-access');

/** Returns whether a connection is served now. */
type IsServed = () => Promise<boolean>;

interface Client {
  stage: AccessStage;
  endpoint: NodeEndpoint;
  tls: { ca: string; cert?: string; key?: string };
  secureContext: SecureContext;
  token?: string;
}

const anyName = { checkServerIdentity: () => undefined };

function ask(
  { endpoint, secureContext, token }: Client,
  path: string,
  more: RequestOptions,
): Promise<IncomingMessage | undefined> {
  const headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  const options = { secureContext, ...anyName, headers, ...more };
  return new Promise((resolve) => {
    const request = get(endpoint.url + path, options, (response) => resolve(response.on('error', () => {}).resume()));
    request.on('error', () => resolve(undefined));
  });
}

function overHttp(client: Client, agent: Agent): IsServed {
  client.stage.defer(() => agent.destroy());
  return async () => {
    // On a slow host, the server may close an idle connection just as it is reused.
    const response = (await ask(client, '/status', { agent })) ?? (await ask(client, '/status', { agent }));
    if (response?.complete === false) await new Promise((resolve) => response.once('close', resolve));
    return response?.statusCode === 200;
  };
}

function openRedis({ stage, endpoint, secureContext }: Client, more: ConnectionOptions = {}): TLSSocket {
  const socket = connect({
    secureContext,
    ...anyName,
    ...more,
    host: '127.0.0.1',
    port: Number(new URL(endpoint.respUrl ?? '').port),
  });
  stage.defer(() => socket.destroy());
  return socket.on('error', () => {}).resume();
}

async function command(socket: TLSSocket, ...words: string[]): Promise<string> {
  if (!socket.writable) return '';
  return await new Promise((resolve) => {
    const end = (data: unknown): void => {
      socket.off('data', end).off('close', end);
      resolve(String(data));
    };
    socket
      .on('data', end)
      .on('close', end)
      .write(`*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`);
  });
}

async function logIn({ token }: Client, socket: TLSSocket): Promise<IsServed> {
  if (token !== undefined) await command(socket, 'AUTH', token);
  return async () => (await command(socket, 'PING')) === '+PONG\r\n';
}

function overNewRedis(client: Client, more?: ConnectionOptions): IsServed {
  return async () => {
    const socket = openRedis(client, more);
    return await (await logIn(client, socket))().finally(() => socket.destroy());
  };
}

const CLIENT_CONNECTIONS: Record<string, (client: Client) => IsServed | Promise<IsServed>> = {
  'a new HTTP connection': (client) => overHttp(client, new Agent({ maxCachedSessions: 0 })),
  'an HTTP connection that offers its last session': (client) => overHttp(client, new Agent()),
  'an open HTTP connection': (client) => overHttp(client, new Agent({ keepAlive: true })),
  async 'an event stream'(client) {
    const stream = await ask(client, '/watch', { agent: false });
    client.stage.defer(() => stream?.destroy());
    return async () => stream?.statusCode === 200 && !stream.closed;
  },
  'synod/client'({ stage, endpoint, tls, token }) {
    const client = openClient({ url: endpoint.url, tls, timeoutMs: 60_000, ...(token && { token }) });
    stage.defer(() => client.close());
    return () =>
      kv(client)
        .put('a', 'b')
        .then(
          () => true,
          () => false,
        );
  },
  'a new Redis connection': (client) => overNewRedis(client),
  async 'a Redis connection that offers its last session'(client) {
    const socket = openRedis(client);
    const [session] = await Promise.race([once(socket, 'session'), once(socket, 'close').then(() => [])]);
    return overNewRedis(client, { session });
  },
  'an open Redis connection': (client) => logIn(client, openRedis(client)),
};

/** A link counts as ended only once the attempt to replace it has been refused too. */
const PEER_CONNECTIONS: Record<string, (stage: AccessStage) => IsServed> = {
  'an accepted link':
    ({ nodes: [, node] }) =>
    async () =>
      node.link(0).state === 'up' || node.strangers.reason !== 'certificate',
  'a dialed link':
    ({ nodes: [, node] }) =>
    async () =>
      node.link(2).state === 'up' || node.link(2).reason !== 'certificate',
  'a probe'({ parties: { own, peer }, probePort }) {
    const dial = makeDial(
      { options: { ca: own.certificate, cert: peer.certificate, key: peer.key }, clusterName: 'synod' },
      false,
    );
    const self = { clusterId: 77, nodeId: 1, incarnation: 1, bootCounter: 1, shards: 1 };
    return () =>
      probeNode(dial, { nodeId: 2, host: '127.0.0.1', port: probePort }, self, 60_000).then(
        () => true,
        () => false,
      );
  },
};

interface Way {
  expiring?: Expiring;
  withdraw?(stage: AccessStage): unknown;
  /** The access file governs neither links nor the ports without access rules, but it governs tokens. */
  isByRules?: true;
}

async function revokeGuests(stage: AccessStage): Promise<void> {
  const { issuer, guest, peer, lists } = stage.parties;
  stage.write('revoked.pem', lists.own + lists.root + (await makeList(issuer, [guest.certificate, peer.certificate])));
}

const thenReload = (change: (stage: AccessStage) => unknown): Way => ({
  async withdraw(stage) {
    await change(stage);
    await stage.reload();
  },
});

const WAYS: Record<string, Way> = {
  'the certificate is revoked': thenReload(revokeGuests),
  'the intermediate authority is revoked': thenReload(async (stage) => {
    const { root, issuer, lists } = stage.parties;
    stage.write('revoked.pem', lists.own + lists.issuer + (await makeList(root, [issuer.certificate])));
  }),
  'the root authority is removed': thenReload((stage) => stage.write('ca.pem', stage.parties.own.certificate)),
  "the authority's list is removed": thenReload((stage) =>
    stage.write('revoked.pem', stage.parties.lists.own + stage.parties.lists.root),
  ),
  "the certificate is revoked while the node's own renewal lacks its key": thenReload(async (stage) => {
    stage.write('node.pem', (await signNode(stage.parties.own, ['synod-node-2.synod'], validFor(2))).certificate);
    await revokeGuests(stage);
  }),
  'a list that could not be read at first revokes the certificate': {
    async withdraw(stage) {
      rmSync(stage.path('revoked.pem'));
      await stage.reload();
      for (const { credentials } of stage.endpoints)
        assert.equal(credentials?.unusableFiles, [stage.path('revoked.pem')]);
      await revokeGuests(stage);
    },
  },
  'the certificate expires': { expiring: 'certificate' },
  'the intermediate authority expires': { expiring: 'intermediate' },
  'the root authority expires': { expiring: 'root' },
  'the revocation list expires': { expiring: 'list' },
  'the entry is removed from the access file': {
    isByRules: true,
    withdraw: (stage) => stage.write('access.yaml', BYSTANDER_RULE),
  },
  'an access file that could not be read at first lacks the entry': {
    isByRules: true,
    async withdraw(stage) {
      rmSync(stage.path('access.yaml'));
      await until(() => stage.endpoints[1].credentials?.unusableFiles[0] === stage.path('access.yaml'));
      stage.write('access.yaml', BYSTANDER_RULE);
      await until(() => stage.endpoints[1].credentials?.unusableFiles.length === 0);
    },
  },
};

async function connectAll(stage: AccessStage, { isByRules }: Way) {
  const { own, guest, bystander } = stage.parties;
  const [losing, keeping] = [new Map<string, IsServed>(), new Map<string, IsServed>()];
  const [asGuest, asBystander, asBearer] = [guest, bystander, undefined].map((signed) => {
    const tls = { ca: own.certificate, ...(signed && { cert: signed.certificate, key: signed.key }) };
    return { stage, tls, secureContext: createSecureContext(tls) };
  });
  for (const [index, endpoint] of stage.endpoints.entries()) {
    const hasRules = index === 1;
    for (const [kind, open] of Object.entries(CLIENT_CONNECTIONS)) {
      const name = `${kind} ${hasRules ? 'with' : 'without'} access rules`;
      if (hasRules || !isByRules) losing.set(name, await open({ ...asGuest, endpoint }));
      if (hasRules && isByRules)
        losing.set(`${kind} with a token`, await open({ ...asBearer, endpoint, token: TOKEN }));
      if (hasRules && /open|stream/.test(kind)) keeping.set(name, await open({ ...asBystander, endpoint }));
    }
  }
  if (!isByRules) for (const [kind, open] of Object.entries(PEER_CONNECTIONS)) losing.set(kind, open(stage));
  return { losing, keeping };
}

/** Returns the names of the connections for which `isServed` gives this answer. */
async function select(connections: Map<string, IsServed>, answer: boolean): Promise<string[]> {
  const answers = await Promise.all([...connections.values()].map((isServed) => isServed()));
  return [...connections.keys()].filter((_, index) => answers[index] === answer);
}

const lasting = await makeParties(undefined, 0);
/** How long the last attempt took to open all connections. */
let setupMs = 0;

/** Returns false if the host was too slow to connect before the expiry. */
async function play(way: Way): Promise<boolean> {
  const start = Date.now();
  // OpenSSL reads the real clock, in whole seconds.
  const end = 1000 * Math.ceil((start + 2 * setupMs) / 1000 + 1);
  const isLate = (): boolean => way.expiring !== undefined && Date.now() >= end;
  await using stage = new AccessStage(way.expiring === undefined ? lasting : await makeParties(way.expiring, end));
  await stage.open();
  await until(() => isLate() || [0, 2].every((peer) => stage.nodes[1].link(peer).state === 'up'));
  const { losing, keeping } = await connectAll(stage, way);
  const refused = [...(await select(losing, false)), ...(await select(keeping, false))];
  setupMs = Date.now() - start;
  if (isLate()) return false;
  assert.equal(refused, [], 'refused before the withdrawal');
  await way.withdraw?.(stage);
  if (way.expiring !== undefined) await delay(end - Date.now());
  // Polling a stream is cheap, whereas a new connection needs a handshake each time.
  const streams = [...losing].filter(([name]) => name.startsWith('an event stream'));
  for (const [name, isServed] of [...streams, ...losing])
    await until(async () => !(await isServed())).catch(() => assert.unreachable(`${name} is still served`));
  assert.equal(await select(keeping, false), [], 'connections of the bystander');
  return true;
}

for (const [name, way] of Object.entries(WAYS)) {
  test(`every connection ends when ${name}`, async () => {
    await until(() => play(way), 300_000);
  });
}

test.run();
