/** Tests how the command line gets a node's health, with and without a monitor. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { summaryOf } from '../../../../src/cli/output/node-view.ts';
import { HttpClient } from '../../../../src/client/http-client.ts';
import { HttpServer } from '../../../../src/server/http/server.ts';
import type { ServedStatus } from '../../../../src/server/served-handle.ts';
import { AssessedTarget } from '../../../support/assessed-target.ts';
import { SCENES, watchScene } from '../../../support/monitor-scenes.ts';
import { FakeTarget } from '../../handles/fake-target.ts';

const test = suite('cli/output/node-view');

const PART = { shard: 0, leader: 1, error: undefined, role: 'follower', commands: 0, snapshot: { ageMs: -1 } };
const STATUS = { id: 2, shards: [PART], workers: [], links: [{ node: 1, state: 'up' }] } as ServedStatus;

async function asked(overview: object | undefined, ask: (client: HttpClient) => Promise<void>): Promise<void> {
  const target = Object.assign(new FakeTarget(), { overview, state: STATUS });
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  await ask(new HttpClient({ urls: [new URL(endpoint.url)], timeoutMs: 1000, tls: {} }));
  await endpoint.close(0);
}

test('the summary from a monitor includes the disk state of other nodes', async () => {
  const { overview } = watchScene(SCENES['disk-full'] ?? {}, Date.now());
  await asked(overview, async (client) => {
    assert.match(await summaryOf(client), /^Serving, node 2 has a full disk\. /);
  });
});

test('the summary of a node that is cut off says that the others may be serving', async () => {
  const { overview } = watchScene(SCENES['no-quorum'] ?? {}, Date.now());
  await asked(overview, async (client) =>
    assert.match(await summaryOf(client), /^No majority in reach\..* may be serving/),
  );
});

test('a node that has no overview yet gets no summary', async () => {
  await asked(undefined, async (client) => assert.is(await summaryOf(client), ''));
});

test('the summary is followed by the remedy for a refused member, but not for a stopped one', async () => {
  const links = [
    { node: 1, state: 'down', reason: 'oldRelease' },
    { node: 3, state: 'down', reason: 'unreachable' },
  ];
  const overview = await Object.assign(new AssessedTarget(), { state: { ...STATUS, links } }).assess();
  await asked(overview, async (client) => {
    const [, ...remedies] = (await summaryOf(client)).split('\n\n');
    assert.is(remedies.length, 1);
    assert.match(remedies[0], /^node 1 cannot connect: .* Upgrade the older node/);
  });
});

test('a node without a monitor assesses the health on request', async () => {
  const { overview } = watchScene(SCENES['disk-full'] ?? {}, Date.now());
  const target = Object.assign(new FakeTarget(), { assess: async () => overview as object, state: STATUS });
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await HttpServer.open({ target, listen, payloadBytesMax: 100, timeoutMs: 1000 });
  const client = new HttpClient({ urls: [new URL(endpoint.url)], timeoutMs: 1000, tls: {} });
  const sentence = await summaryOf(client).finally(() => endpoint.close(0));
  assert.match(sentence, /^Serving, node 2 has a full disk\. /);
});

test.run();
