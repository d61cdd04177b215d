import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type NodeConfig, validateNodeOptions } from '../../../../src/config/index.ts';
import { configFor } from '../../../../src/resharding/nodes/node-layout.ts';

const test = suite('resharding/nodes/node-layout');
const CONFIG = validateNodeOptions({ id: 1, members: '1@127.0.0.1:7101', durability: 'memory', shards: 2 });
const OLD_SHARDS = [0, 1, 2, 3];

/** Returns a function that lists the old shards which node 1 may lead. */
function leading(canLead: NodeConfig['canLead']): () => number[] {
  const old = configFor({ shards: OLD_SHARDS.length, logs: 1 }, { ...CONFIG, canLead });
  return () => OLD_SHARDS.filter((shard) => old.canLead?.(shard, 1) ?? true);
}

test('a node that may lead no shard leads no old one, for as long as that lasts', () => {
  let isOverloaded = true;
  const shards = leading(() => !isOverloaded);
  assert.equal(shards(), []);
  isOverloaded = false;
  assert.equal(shards(), OLD_SHARDS);
});

test('a node that may lead some new shard may lead every old one', () => {
  const leaders = [2, 2];
  const shards = leading((shard, node) => leaders[shard] === node);
  assert.equal(shards(), []);
  leaders[1] = 1;
  assert.equal(shards(), OLD_SHARDS);
});

test('an old shard that canLead allows or does not know may be led', () => {
  assert.equal(leading((shard) => shard === 2)(), [2]);
  assert.equal(leading((shard, node) => [[2], [3]][shard].includes(node))(), [2, 3]);
});

test.run();
