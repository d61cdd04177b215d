/** The shard count of a machine with transactions. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ClusterOptions, validateOptions } from '../../../src/config/index.ts';
import { withMachineShards } from '../../../src/open/machine-shards.ts';

const test = suite('open/machine-shards');

const shardsOf = (options: ClusterOptions, transactions = true): number =>
  validateOptions(withMachineShards(options, validateOptions(options), { state: 'store', transactions })).shards;

test('the default becomes one shard, also in loaded settings, and any other count is refused', () => {
  const bare = { durability: 'memory' } as const;
  assert.equal([shardsOf(bare), shardsOf({ ...validateOptions(bare) }), shardsOf(bare, false)], [1, 1, 4]);
  for (const options of [{ ...bare, shards: 4 }, validateOptions({ ...bare, shards: 4 })])
    assert.throws(() => shardsOf(options), /not on 4. Set shards: 1/);
});

test.run();
