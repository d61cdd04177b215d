/** The shard count that the user has left open. */
import { mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ClusterOptions, loadConfig, validateOptions } from '../../../src/config/index.ts';
import { withMachineShards } from '../../../src/open/shard-count.ts';

const test = suite('open/shard-count');
const BARE = { durability: 'memory' } as const;
const MACHINE = { ...BARE, machine: './ledger.mjs' };

function countsOf(options: ClusterOptions): number[] {
  const { shards, workers } = validateOptions(options);
  return [shards, workers];
}

test('the store gets one shard, or one for each worker that is given, and a machine gets four', () => {
  const options = [BARE, { ...BARE, workers: 3 }, { ...BARE, shards: 2, workers: 3 }, { ...MACHINE, workers: 2 }];
  assert.equal(options.map(countsOf), [
    [1, 1],
    [3, 3],
    [2, 3],
    [4, 2],
  ]);
});

test('loaded settings leave the count open, also in a copy for another thread, unless it is given', async () => {
  const { config } = await loadConfig({ options: BARE });
  assert.is(config.shards, 1);
  for (const loaded of [config, structuredClone(config)]) {
    assert.equal(countsOf({ ...loaded, ...MACHINE }), countsOf(MACHINE));
    const given = [{ workers: 2 }, { shards: 8 }, { ...MACHINE, shards: 1 }];
    assert.equal(
      given.map((options) => countsOf({ ...loaded, ...options })[0]),
      [2, 8, 1],
    );
  }
  assert.is(countsOf({ ...(await loadConfig({ options: { ...BARE, shards: 1 } })).config, ...MACHINE })[0], 1);
});

test('a cluster, a node, a restored backup and the folder of a replica keep their count, even with reshard', () => {
  const files = {
    'cluster.json': { shards: 6 },
    'node.json': { shards: 6 },
    'restored.json': { shards: 6 },
    'identity.json': { shape: { shards: 6 } },
  };
  for (const [name, contents] of Object.entries(files)) {
    using root = mkdtempDisposableSync(join(tmpdir(), 'synod-shard-count-'));
    writeFileSync(join(root.path, name), JSON.stringify(contents));
    const stored = { directory: root.path, durability: 'auto', reshard: true } as const;
    for (const others of [{}, { workers: 2 }, MACHINE, validateOptions(BARE)])
      assert.is(countsOf({ ...others, ...stored })[0], 6, name);
  }
});

test('with transactions the default becomes one shard, also in loaded settings, and any other count is refused', () => {
  const shardsOf = (options: ClusterOptions, transactions = true): number =>
    validateOptions(withMachineShards(options, validateOptions(options), { state: 'store', transactions })).shards;
  assert.equal([shardsOf(MACHINE), shardsOf({ ...validateOptions(MACHINE) }), shardsOf(MACHINE, false)], [1, 1, 4]);
  for (const options of [{ ...MACHINE, shards: 4 }, validateOptions({ ...MACHINE, shards: 4 })])
    assert.throws(() => shardsOf(options), /not on 4. Set shards: 1/);
});

test.run();
