/** A cluster grows from one node, gets another id, and its founder then starts alone on an empty or old directory. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { forceNewCluster } from '../../../../src/backup/force-new-cluster.ts';
import type { Node } from '../../../../src/handles/node.ts';
import { kv } from '../../../../src/store/open.ts';
import { expectToPass } from '../harness/expect.ts';
import { DIRECTORY, type Host } from '../harness/host.ts';
import type { Operator } from '../harness/operator.ts';
import type { Script } from '../harness/simulate.ts';

const test = suite('sim sole founder');
const ALONE = { members: [1], bootstrap: true };

function scripted(title: string, script: Script): void {
  test(title, async () => void (await expectToPass([1], script, { shards: 1 })));
}

async function grow(operator: Operator, founder: Host): Promise<void> {
  await operator.change(founder, { voters: [founder, await operator.offer(2), await operator.offer(3)], standbys: [] });
  await operator.ready();
}

async function reshard(operator: Operator): Promise<void> {
  await operator.stop(operator.members);
  for (const host of operator.members) host.start({ members: [1, 2, 3], shards: 2, reshard: true });
  await operator.ready();
}

/** Starts the founder with its first settings, and returns whether it acknowledges a write. */
async function writesAlone(operator: Operator, founder: Host): Promise<boolean> {
  Object.assign(founder, { hasClient: false, isFaulty: true });
  founder.start(ALONE);
  await operator.until('the founder opens', () => founder.node !== undefined);
  return founder.execute(() => kv(founder.node as Node).put('k', '1', { timeout: 6000 })).then(Boolean, () => false);
}

scripted('after resharding, it does not serve from an old copy or an empty directory', async (operator) => {
  const [founder] = await operator.bootstrap([1]);
  const copy = founder.copy();
  await grow(operator, founder);
  await reshard(operator);
  for (const prepare of [() => founder.putBack(copy, false), () => founder.wipe()]) {
    await operator.stop([founder]);
    prepare();
    assert.not.ok(await writesAlone(operator, founder));
  }
});

scripted('if it served while the others were down, it stops permanently when they return', async (operator) => {
  const [founder] = await operator.bootstrap([1]);
  await grow(operator, founder);
  await reshard(operator);
  await operator.stop(operator.members);
  founder.wipe();
  assert.ok(await writesAlone(operator, founder));
  operator.members[1].start({ members: [1, 2, 3], shards: 2 });
  await operator.until('the founder is excluded', () => founder.node?.status().isExcluded === true);
  assert.ok(founder.has('given-up.json'));
});

scripted('after a recovery, it does not serve from an empty directory', async (operator) => {
  const [founder] = await operator.bootstrap([1]);
  const kept = operator.around.history.floors;
  await operator.stop([founder]);
  await founder.tool(() => forceNewCluster(DIRECTORY));
  operator.around.history.beginEra(kept);
  operator.found([founder], true);
  await operator.expectService(founder);
  await grow(operator, founder);
  await operator.stop([founder]);
  founder.wipe();
  assert.not.ok(await writesAlone(operator, founder));
});

test.run();
