/** Tests when the updates and transactions of a real node read its own replica. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LANES_PER_GROUP_MAX } from '../../../src/base/limits.ts';
import { kv } from '../../../src/index.ts';
import { openLocalNodes } from '../../support/local-nodes.ts';
import { until } from '../../support/until.ts';

const test = suite('integration: local reads of updates and transactions');

test('every node reads locally, unless its lanes are scarce or it has lost its links to the majority', async () => {
  await using cluster = await openLocalNodes({ shards: 1, timeoutMs: 120_000 });
  const { nodes } = cluster;
  const lanes = Array.from({ length: LANES_PER_GROUP_MAX / 2 }, () => nodes[0].lane('k', { reads: 'stale' }));
  assert.not.ok(nodes[0].prefersLocalRead('k'));
  for (const lane of lanes) lane.close();
  await until(() => nodes.every((node) => node.prefersLocalRead('k')));
  for (const node of nodes) await kv(node).update('k', (text = '') => `${text}x`);
  assert.is((await kv(nodes[0]).get('k'))?.value, 'xxx');

  const leader = nodes[nodes[0].status().shards[0].leader - 1];
  const preferences: boolean[] = [];
  leader.on('link', () => preferences.push(leader.prefersLocalRead('k')));
  for (const node of nodes) if (node !== leader) await node.close();
  await until(() => preferences.length === 2);
  assert.is(preferences[1], false);
});

test.run();
