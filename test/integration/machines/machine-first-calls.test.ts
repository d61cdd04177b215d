/** A node that has not met its peers cannot know whether they read routing keys, so calls wait instead of losing them. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { json, openCluster, openNode, restore } from '../../../src/index.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';

const test = suite('integration: first calls of a machine');
const TIMEOUT_MS = 120_000;

test('embedded, remote and HTTP calls to a restored node keep their keys', async () => {
  using modules = new MachineModules();
  const machine = modules.define('init: () => ({}), apply: (_s, _c, { key }) => key, query: (_s, _q, { key }) => key');
  const options = { machine, shards: 1, workers: 1, spinUs: 0, durability: 'fs', timeoutMs: TIMEOUT_MS } as const;
  const backup = `${modules.data}.backup`;
  {
    await using cluster = await openCluster<UntypedMachine>({ ...options, replicas: 1, directory: modules.data });
    await cluster.propose('first', 0);
    await cluster.backup(backup);
  }
  const members = (await freePorts(2)).map((port, i) => ({ id: i + 1, host: '127.0.0.1', port }));
  const open = async (id: number) => {
    const directory = `${modules.data}${id}`;
    await restore(backup, directory);
    return openNode<UntypedMachine>({ ...options, id, members, directory, client: { listen: '127.0.0.1:0' } });
  };
  await using first = await open(1);
  await using client = openClient<UntypedMachine>({ url: first.clientUrl as string, timeoutMs: TIMEOUT_MS });
  const post = { method: 'POST', body: '0', headers: { 'content-type': 'application/octet-stream' } };
  const replies = Promise.all([
    first.propose('a', 0),
    first.read('b', 0),
    client.propose('c', 0),
    client.propose('d', 0, { id: 'p' }),
    fetch(`${first.clientUrl}/propose?key=e`, post).then(async (response) => (await response.text()).slice(2, -1)),
    first.inBytes.propose('g', json.encode(0)).then((reply) => json.decode(reply.subarray(1))),
    client.propose('h', json.encode(0)).then((reply) => json.decode(reply.subarray(1))),
  ]);
  await using _second = await open(2);
  assert.equal(await replies, ['a', 'b', 'c', 'd', 'e', 'g', 'h']);
});

test.run();
