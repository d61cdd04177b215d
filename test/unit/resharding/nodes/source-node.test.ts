import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { NodeStatus } from '../../../../src/api/status/status.ts';
import { obstacleIn } from '../../../../src/resharding/nodes/source-node.ts';

const test = suite('resharding/nodes/source-node');
const machine = { isInstalled: true, version: 2, activeVersion: 2 };
const READY = { links: [{ node: 2, state: 'up' }], isChanging: false, withoutVote: [], machine };

test('R2: a node captures nothing while a link is down, it cannot vote, or members or versions change', () => {
  const obstacle = (change: object) => obstacleIn({ ...READY, ...change } as unknown as NodeStatus);
  assert.is(obstacle({}), undefined);
  assert.is(obstacle({ links: [{ node: 2, state: 'down' }] }), 'a link to node 2');
  assert.is(obstacle({ withoutVote: [1] }), 'its replicas to catch up in shard 1');
  assert.is(obstacle({ isChanging: true }), 'the change of members to end');
  for (const change of [{ activeVersion: 1 }, { isInstalled: false }])
    assert.is(obstacle({ machine: { ...machine, ...change } }), 'the switch to version 2 of the machine');
});

test.run();
