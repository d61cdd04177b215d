/**
 * Seeds that once found a fault in membership changes or in `accept`. They keep the choice of episodes with which they
 * were found, so that a new kind of episode does not change which ones they play.
 */
import { suite } from 'uvu';
import { effort } from '../../support/effort.ts';
import { Coverage } from './coverage.ts';
import { expectToPass } from './expect.ts';
import type { Operator } from './operator.ts';
import { createStage, STORY_EPISODES } from './story.ts';

const WEIGHTS = {
  ...{ restart: 1, outage: 2, change: 5, 'lost disk after growth': 1, 'missed change': 2, 'abandoned change': 1 },
  ...{
    'removed node returns': 1,
    'old copy': 4,
    'old volume': 1,
    'lost disk': 4,
    accept: 2,
    'online backup': 1,
    recover: 1,
  },
};

const SEEDS = {
  'a copy from the first epoch starts with settings that name a removed member': [771001557],
  'a rejoining node keeps the exclusions that it was told, despite a power cut in its first start': [915000025],
  'an exclusion spares a node whose directory has the same incarnation': [916003029],
  'an accepted copy from before a membership change waits for a current voter, and for no other': [
    913004961, 913005089, 917001789,
  ],
  'one of two voters votes again after it gets the same old copy twice': [771000982],
  'after accept, a write that a survivor had voted for may take the revision of a lost write': [771001831, 771002095],
};

async function play(operator: Operator): Promise<void> {
  const { prng } = operator;
  const stage = createStage(operator, new Coverage(), new Set(), prng);
  const founders = await operator.bootstrap(new Array<number>(prng.pick([1, 1, 1, 2, 3, 3])).fill(0));
  operator.keepCopy(prng.pick(founders));
  for (let left = 3; left > 0; left--) {
    const possible = Object.entries(WEIGHTS).filter(
      ([name]) =>
        STORY_EPISODES[name].isPossible(stage) &&
        (name !== 'recover' || operator.members.length > 1) &&
        (name !== 'removed node returns' || operator.removed.length > 0),
    );
    const name = prng.pick(possible.flatMap(([one, weight]) => new Array<string>(weight).fill(one)));
    operator.count(name);
    await STORY_EPISODES[name].run(stage);
    await operator.ready();
    await operator.expectService(prng.pick(operator.members));
  }
  await Promise.all(operator.members.map((host) => operator.expectService(host)));
}

const test = suite('sim node seeds');

for (const [title, seeds] of Object.entries(SEEDS))
  effort(test.skip, test)(title, async () => void (await expectToPass(seeds, play)));

test.run();
