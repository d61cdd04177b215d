/** Rule B2. A message that moves between two captures is too rare to wait for, so these tests watch the relay. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Relay } from '../../../src/coordinator/relay.ts';
import { openCluster } from '../../../src/open/open-cluster.ts';
import { openNode } from '../../../src/open/open-node.ts';
import { freePorts } from '../../support/node-process.ts';

const machine = fileURLToPath(new URL('../../support/wallets-machine.js', import.meta.url));

const test = suite('integration: resharding with messages');

async function expectStoppedRelay(open: (options: object, isFirst: boolean) => Promise<AsyncDisposable>) {
  const options = { directory: mkdtempSync(join(tmpdir(), 'synod-relay-')), machine };
  const { stop } = Relay.prototype;
  const steps: string[] = [];
  const info = (_fields: object, text: string) => void (text.includes('reading the old') && steps.push('read'));
  try {
    await (await open({ ...options, shards: 2 }, true))[Symbol.asyncDispose]();
    Relay.prototype.stop = function () {
      steps.push('stop');
      return stop.call(this);
    };
    const logger = { debug() {}, info, warn() {}, error() {} };
    await using _resharded = await open({ ...options, shards: 3, reshard: true, logger }, false);
    // Closing the old shards stops their relay a second time.
    assert.equal([...steps.slice(0, 3), steps.at(-1)], ['stop', 'stop', 'read', 'read']);
  } finally {
    Relay.prototype.stop = stop;
    rmSync(options.directory, { recursive: true, force: true });
  }
}

test("a cluster's relay is stopped before the old shards start, and the new shards get one that runs", async () => {
  await expectStoppedRelay((options) => openCluster({ ...options, replicas: 1 }));
});

test("a node's relay is stopped before the old shards start, and the new shards get one that runs", async () => {
  const [port] = await freePorts(1);
  await expectStoppedRelay(async (options, bootstrap) => {
    const node = await openNode({ ...options, id: 1, members: `1@127.0.0.1:${port}`, bootstrap });
    await node.ready();
    return node;
  });
});

test.run();
