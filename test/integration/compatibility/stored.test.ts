/**
 * Directories of the first release must open with all their data and accept new commands. Commit 4fc4c1e wrote the
 * fixtures: a cluster of three replicas and two shards with snapshots, sessions and a later log, and a single node.
 * They must never be regenerated.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv, openCluster, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { unpackFixture } from '../../support/stored-directory.ts';

const KEYS = 120;
/** Keys from this index on were written again after the snapshot. */
const SECOND = 50;
const COUNTED = 15;
const NODE_KEYS = 40;

const test = suite('stored');
let directory = '';

test.before.each(() => {
  directory = mkdtempSync(join(tmpdir(), 'synod-stored-'));
});

test.after.each(() => {
  rmSync(directory, { recursive: true, force: true });
});

interface Reader {
  read(key: string, query: Uint8Array): Promise<Uint8Array>;
}

async function expectValues(handle: Reader, count: number, expected: (n: number) => string): Promise<void> {
  for (let n = 0; n < count; n++) {
    const { value } = kv.decodeReply(await handle.read(`key-${n}`, kv.get(`key-${n}`)));
    assert.is(new TextDecoder().decode(value), expected(n));
  }
}

test('a cluster of the first release: snapshots, the log behind them, a counter of a session; then new commands', async () => {
  unpackFixture('cluster-4fc4c1e.br', directory);
  for (const life of [1, 2]) {
    const cluster = await openCluster({ directory, shards: 2 });
    try {
      await expectValues(cluster, KEYS, (n) => (n < SECOND ? `first ${n}` : `second ${n}`));
      const reply = kv.decodeReply(await cluster.propose('counter', kv.increment('counter', 1)));
      assert.is(Number(reply.number), COUNTED + life);
    } finally {
      await cluster.close();
    }
  }
});

test('a node of the first release', async () => {
  unpackFixture('node-4fc4c1e.br', directory);
  const [port] = await freePorts(1);
  const members = [{ id: 1, host: '127.0.0.1', port: port as number }];
  const node = await openNode({ id: 1, members, cluster: 'stored', directory, shards: 2 });
  try {
    await node.ready();
    await expectValues(node, NODE_KEYS, (n) => `node ${n}`);
    await node.propose('key-0', kv.put('key-0', 'later'));
  } finally {
    await node.close();
  }
});

test.run();
