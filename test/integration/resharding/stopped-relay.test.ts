/** Rule B2 for an in-process cluster. A message that moves between two captures is too rare to wait for. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Relay } from '../../../src/coordinator/relay.ts';
import { openCluster } from '../../../src/open/open-cluster.ts';

const machine = fileURLToPath(new URL('../../support/wallets-machine.js', import.meta.url));

const test = suite('integration: resharding a cluster with messages');

test('the relay is stopped before the old shards start, and the new shards get one that runs', async () => {
  const options = { directory: mkdtempSync(join(tmpdir(), 'synod-relay-')), machine, replicas: 1 };
  const { stop } = Relay.prototype;
  const steps: string[] = [];
  const info = (_fields: object, text: string) => void (text.includes('reading the old') && steps.push('read'));
  try {
    await (await openCluster({ ...options, shards: 2 })).close();
    Relay.prototype.stop = function () {
      steps.push('stop');
      return stop.call(this);
    };
    const logger = { debug() {}, info, warn() {}, error() {} };
    await using _cluster = await openCluster({ ...options, shards: 3, reshard: true, logger });
    // Closing the old shards stops their relay a second time.
    assert.equal([...steps.slice(0, 3), steps.at(-1)], ['stop', 'stop', 'read', 'read']);
  } finally {
    Relay.prototype.stop = stop;
    rmSync(options.directory, { recursive: true, force: true });
  }
});

test.run();
