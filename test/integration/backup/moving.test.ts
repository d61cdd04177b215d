/** Converts an in-process cluster into three nodes, each of which takes over one replica's directory. */
import { cpSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, type Node, openCluster, openNode } from '../../../src/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { effort } from '../../support/effort.ts';
import type { UntypedMachine } from '../../support/machine-modules.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';
import { SHARDS, writeOrders } from '../compatibility/stored-orders.ts';

const KEYS = Array.from({ length: 40 }, (_, index) => `{${index % 7}}:${index}`);

const test = suite('moving to several machines');
let root = '';

test.before.each(() => {
  root = mkdtempSync(join(tmpdir(), 'synod-moving-'));
});
test.after.each(() => rmSync(root, { recursive: true, force: true }));

async function expectAll(node: Node, value: string): Promise<void> {
  for (const key of KEYS) {
    const found = kv.decodeReply(await node.read(key, kv.get(key)));
    assert.is(new TextDecoder().decode(found.value), value, key);
  }
}

/** Copied directories are detected, and none of them votes until all nodes have connected. */
const WAYS: Readonly<Record<string, (from: string, to: string) => void>> = {
  moved: renameSync,
  copied: (from, to) => cpSync(from, to, { recursive: true }),
};

for (const [how, carry] of Object.entries(WAYS).slice(0, effort(1, 2)))
  test(`${how}: data written by an in-process cluster is readable and writable on three nodes`, async () => {
    const data = join(root, 'data');
    const options = { shards: 4, workers: effort(1, 2) };
    const cluster = await openCluster({ ...options, directory: data });
    await Promise.all(KEYS.map((key) => cluster.propose(key, kv.put(key, 'one process'))));
    await cluster.close();
    const { clusterId } = JSON.parse(await readFile(join(data, 'cluster.json'), 'utf8'));
    const members = (await freePorts(3)).map((port, index) => `${index + 1}@127.0.0.1:${port}`).join();
    for (let start = 0; start < effort(1, 2); start++) {
      const nodes = await Promise.all(
        [1, 2, 3].map((id) => {
          const directory = join(root, `machine-${id}`);
          if (start === 0) carry(join(data, `replica-${id - 1}`), directory);
          return openNode({ ...options, id, members, directory, cluster: `moved-${clusterId}` });
        }),
      );
      const [first, second] = nodes as [Node, Node];
      await second.ready();
      await expectAll(second, start === 0 ? 'one process' : 'three nodes');
      await Promise.all(KEYS.map((key) => first.propose(key, kv.put(key, 'three nodes'))));
      await expectAll(second, 'three nodes');
      await Promise.all(nodes.map((node) => node.close()));
    }
  });

test("a replica's folder takes its machine's routing keys, time zone and version along", async () => {
  const data = join(root, 'data');
  unpackFixture('orders-cluster-closed-5b3e1354.br', data);
  const machineOf = (version: number) =>
    writeOrders(root, new URL('../../../src/index.js', import.meta.url).href, 'plain', version);
  const options = { machine: machineOf(2), shards: SHARDS, spinUs: 0, timeoutMs: 120_000 };
  await (await openCluster({ ...options, directory: data })).close();
  const { clusterId } = JSON.parse(await readFile(join(data, 'cluster.json'), 'utf8'));
  const members = (await freePorts(3)).map((port, index) => `${index + 1}@127.0.0.1:${port}`).join();
  // The fixture is a copy, and the cluster may have closed before its replicas were verified. All three must then answer.
  for (const id of [1, 2, 3]) renameSync(join(data, `replica-${id - 1}`), join(root, `${id}`));
  const open = (id: number, machine = options.machine) =>
    openNode<UntypedMachine>({
      ...options,
      machine,
      id,
      members,
      directory: join(root, `${id}`),
      cluster: `moved-${clusterId}`,
    });
  assert.is(await codeOf(open(1, machineOf(1))), 'ERR_SYNOD_DIRECTORY_MISMATCH');
  await using first = await open(1);
  await using _second = await open(2);
  await using _third = await open(3);
  assert.is(await first.propose('ann', { euros: 1 }, { id: 'moved' }), 800);
  assert.is((await first.read('ann', null)).hour, 9, 'the fixture was written in Tokyo');
});

test.run();
