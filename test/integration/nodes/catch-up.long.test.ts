/** A node that returns far behind: who serves it, and when it is ready. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { VOTING_LAG_SLOTS_MAX } from '../../../src/base/limits.ts';
import { kv, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const MISSED = 4000;
const timeout = 60_000;

const test = suite('catching up');

test('a follower serves old log from its disk, and the returning node is ready only once it can vote', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'synod-catch-up-'));
  const members = (await freePorts(3)).map((port, index) => ({ id: index + 1, host: '127.0.0.1', port }));
  const open = (id: number) =>
    openNode({ id, members, directory: join(directory, `${id}`), bootstrap: true, shards: 1, preferredNodes: [1] });
  const nodes = await Promise.all([1, 2, 3].map(open));
  try {
    await Promise.all(nodes.map((node) => node.ready(timeout)));
    await nodes[2].close();
    for (let count = 1; count <= MISSED; count++) await kv(nodes[0]).put('count', String(count), { timeout });
    // After a restart, none of the missed slots is in memory.
    for (const index of [0, 1]) {
      await nodes[index].close();
      nodes[index] = await open(index + 1);
    }
    await kv(nodes[0]).put('last', 'write', { timeout });
    // Otherwise leadership could return to node 1 while node 3 catches up.
    await until(() => nodes[0].status().shards[0].leader === 1, timeout);
    const [{ commitWatermark, leader }] = nodes[0].status().shards;
    nodes[2] = await open(3);
    await nodes[2].ready(timeout);
    const lag = commitWatermark - nodes[2].status().shards[0].appliedWatermark;
    assert.ok(lag <= VOTING_LAG_SLOTS_MAX, `ready while ${lag} slots behind`);
    assert.is(nodes[0].status().shards[0].leader, leader);
    const fromFollower = nodes[2].links.find(({ node }) => node !== leader)?.framesIn ?? 0;
    assert.ok(fromFollower > MISSED / 4, `the follower sent ${fromFollower} frames`);
    assert.is((await kv(nodes[2]).get('count', { timeout }))?.value, String(MISSED));
  } finally {
    await Promise.all(nodes.map((node) => node.close()));
    rmSync(directory, { recursive: true, force: true });
  }
});

test.run();
