/** One member that is left becomes a cluster of its own, unless a majority lives; and it is on record. */
import { once } from 'node:events';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../src/backup/force-new-cluster.ts';
import { firstMembers } from '../../../src/paxos/member-set.ts';
import { openNodeDirectory } from '../../../src/storage/datadir/node-directory.ts';
import { codeOf } from '../../support/error-codes.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const test = suite<{ directory: string }>('backup/force-new-cluster');

test.before.each((context) => {
  context.directory = mkdtempSync(join(tmpdir(), 'synod-force-'));
  unpackFixture('node-4fc4c1e.br', context.directory);
  // As if it had been one of three.
  const path = join(context.directory, 'node.json');
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), memberIds: [1, 2, 3] }));
});
test.after.each(({ directory }) => rmSync(directory, { recursive: true }));

/** No server listens at port 1 of the loopback interface. */
const GONE = { 2: '127.0.0.1:1', 3: '[::1]:1' };

test('nothing is changed while a majority is alive', async ({ directory }) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const addresses = { ...GONE, 2: `127.0.0.1:${(server.address() as AddressInfo).port}` };
  const before = readdirSync(directory).sort();
  assert.is(await codeOf(forceNewCluster(directory, { machine: 'kv', addresses })), 'ERR_SYNOD_QUORUM');
  assert.is(
    await codeOf(forceNewCluster(directory, { machine: 'kv' })),
    'ERR_SYNOD_CONFIG',
    'nobody knows whom to ask',
  );
  assert.is(
    await codeOf(forceNewCluster(directory, { addresses: GONE })),
    'ERR_SYNOD_CONFIG',
    'nor which machine it ran',
  );
  assert.equal(readdirSync(directory).sort(), before);
  server.close();
});

test('the current members are probed, not those of the first start', async ({ directory }) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const { port } = server.address() as AddressInfo;
  const path = join(directory, 'node.json');
  const file = JSON.parse(readFileSync(path, 'utf8'));
  const nowMembers = (...ids: number[]): void => {
    const { members } = firstMembers(ids.map((id) => ({ id, host: '127.0.0.1', port: id < 6 ? port : 1 })));
    writeFileSync(path, JSON.stringify({ ...file, members: { epoch: 3, removed: [2, 3], members } }));
  };
  const look = { machine: 'kv', isTrial: true };
  nowMembers(1, 4, 6);
  assert.is(await codeOf(forceNewCluster(directory, look)), 'ERR_SYNOD_QUORUM');
  nowMembers(1, 4, 6, 7, 8);
  assert.equal((await forceNewCluster(directory, look)).members, [1, 4, 6, 7, 8]);
  nowMembers(4, 5, 6);
  assert.is(await codeOf(forceNewCluster(directory, look)), 'ERR_SYNOD_QUORUM', 'this one was removed');
  server.close();
});

test('a majority that answers is not taken as proof that its logs are intact', async ({ directory }) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const options = { machine: 'kv', addresses: { 2: address, 3: address } };
  const { message } = await forceNewCluster(directory, options).catch((error) => error);
  server.close();
  assert.not.match(message, 'no data is lost');
  assert.match(message, 'If a majority has intact logs, start this node normally.');
});

test('a trial changes nothing, and a real run creates a cluster, keeps the old data and records the action', async ({
  directory,
}) => {
  const options = { machine: 'kv', addresses: GONE };
  const before = readdirSync(directory).sort();
  const seen = await forceNewCluster(directory, { ...options, isTrial: true });
  assert.equal([seen.node, seen.members, seen.shards.length], [1, [1, 2, 3], 2]);
  assert.equal(readdirSync(directory).sort(), before);
  const old = JSON.parse(readFileSync(join(directory, 'node.json'), 'utf8')).clusterId;
  assert.equal((await forceNewCluster(directory, options)).shards, seen.shards);
  assert.match(readFileSync(join(directory, 'recovered.log'), 'utf8'), new RegExp(`node 1 of 1, 2, 3 .cluster ${old}`));
  const aside = readdirSync(directory).find((name) => name.startsWith('replaced-')) as string;
  assert.ok(existsSync(join(directory, aside, 'node.json')));
  const identity = { cluster: 'new', id: 5, memberIds: [5], shards: 2, workers: 1, bootstrap: false };
  const opened = openNodeDirectory({ ...identity, directory, lostReplicas: 'refuse' });
  assert.is.not(opened.clusterId, old);
  opened.release();
});

test.run();
