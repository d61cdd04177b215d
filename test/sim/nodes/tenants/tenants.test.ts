/** Stories whose machine has partitions. `tenant-workload.ts` compares them with a model that has no shards. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import { type NodesResult, seedsFrom } from '../harness/simulate.ts';

const test = suite('sim nodes: tenants');

/** These would only add to the cost. */
const without = ['locks', 'queues', 'leases', 'mass expiry', 'large values', 'watches', 'transactions', 'batches'];

/** The episode of a story, its seed, and what it must show besides. */
const STORIES: readonly [episode: string, seed: number, ...situations: string[]][] = [
  ['rolling resharding', 5],
  ['resharding nodes', 3],
  ['resharding', 2, 'resharding in one process'],
  ['resharding', 1, 'restore with another shard count'],
  ['new version', 8, 'migrated tenant'],
  ['change', 9],
  ['restart', 6],
];

const OUTCOMES = [
  'dropped partition',
  ...['add', 'move', 'later', 'ship', 'EMPTY', 'ERR_SYNOD_KEY'].map((outcome) => `tenant ${outcome}`),
  ...['embedded', 'remote'].flatMap((way) =>
    ['propose', 'proposeAtomic', 'read', 'readAtomic', 'index', 'subscription'].map((call) => `${way} tenant ${call}`),
  ),
];

const results: NodesResult[] = [];

for (const [episode, seed, ...situations] of STORIES)
  test(`partitions follow the model through the episode '${episode}'`, async () => {
    const options = { partitions: true, episodes: 1, only: [episode], without };
    const played = await expectToPass(seedsFrom(seed, effort(1, 3)), options);
    results.push(...played);
    for (const what of [episode, 'repeated tenant id', ...situations]) assert.ok(played[0].counts[what] > 0, what);
  });

test('these stories make every kind of call', () => {
  assert.equal(
    OUTCOMES.filter((outcome) => results.every(({ counts }) => counts[outcome] === undefined)),
    [],
  );
});

if (effort(false, true))
  test('partitions follow the model through random stories', async () => {
    await expectToPass(seedsFrom(1, 16), { partitions: true });
  });

test.run();
