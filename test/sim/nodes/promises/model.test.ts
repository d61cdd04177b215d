/** A fixed share of the comparisons of whole nodes with the model. `npm run verify -- promises` runs fresh seeds. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../../support/effort.ts';
import type { NodesResult } from '../harness/simulate.ts';
import { seedsFrom } from '../harness/simulate.ts';
import { EPISODES } from './episodes.ts';
import { compareWithModel, describeFailure, type RunOptions } from './run.ts';
import { between, difference } from './tolerance.ts';

const COSTLY = ['large commands', 'many failed timers'];
const episodesBut = (...kept: string[]): string[] => Object.keys(EPISODES).filter((name) => !kept.includes(name));

/** Requires that all seeds pass, that few end undecided, and that each of the `situations` occurs. */
async function expectAgreement(count: number, options: RunOptions, situations: readonly string[]): Promise<void> {
  const results: NodesResult[] = [];
  await compareWithModel(seedsFrom(1, count), (result) => results.push(result) > 0 && result.violation === '', options);
  const last = results[results.length - 1];
  assert.ok(last.violation === '', describeFailure(last, options));
  const undecided = results.filter(({ counts }) => Object.keys(counts).some((what) => what.startsWith('undecided')));
  assert.ok(undecided.length <= count / 4, `${undecided.length} runs are undecided`);
  const missing = situations.filter((what) => results.every(({ counts }) => counts[what] === undefined));
  assert.equal(missing, []);
}

const test = suite('sim node promises of the model');

test('a result differs by any member, and by a number outside its range', () => {
  const expected = { list: [{ ms: between(5, 7) }], absent: undefined };
  for (const ms of [5, 7]) assert.is(difference({ list: [{ ms }] }, expected), undefined);
  for (const list of [[{ ms: 4 }], [{ ms: 8 }], [{ ms: '6' }], [{}], [], [{ ms: 6 }, 0], { 0: { ms: 6 } }, null])
    assert.ok(difference({ list }, expected), JSON.stringify(list));
  assert.is(difference({ list: [{ ms: 6 }], absent: null }, expected), '[absent] is null, but must be undefined');
});

test('callers see what the model promises, through all episodes', () =>
  expectAgreement(effort(12, 200), { without: COSTLY }, [
    ...['runs with the store', 'runs with only the machine', 'full stop', 'restore', 'watched deadlines'],
    ...['expired values', 'close deadlines', 'repeated ids', 'messages', 'refusals', 'bugs'],
    ...[
      'returned replies',
      'dropped results',
      'ranges that end with their type',
      'reads that leave out a throwing value',
    ],
  ]));

test('time passes in a stop', () =>
  expectAgreement(
    effort(6, 50),
    { always: ['timers', 'times to live', 'jobs', 'rate limits'], without: [...COSTLY, ...episodesBut('full stop')] },
    ['timers that fell due in a stop', 'first reads after a stop'],
  ));

test('wrong clocks end nothing early while a majority runs', () =>
  expectAgreement(
    effort(8, 50),
    { always: ['times to live', 'three nodes'], without: [...COSTLY, ...episodesBut('wrong clocks')] },
    ['restart of the leader'],
  ));

test('the pause of a resharding is downtime', () =>
  expectAgreement(
    effort(2, 30),
    { always: ['times to live', 'three nodes'], without: [...COSTLY, ...episodesBut('long pause of a resharding')] },
    ['long pause of a resharding'],
  ));

test('full disks are downtime, also across changes of leader and restarts in turn', () =>
  expectAgreement(
    effort(4, 30),
    { always: ['times to live', 'three nodes'], without: [...COSTLY, ...episodesBut('full disks')] },
    ['loss of the leader on full disks', 'restarts in turn after full disks'],
  ));

test('a restored tenant has the jobs of its backup, and the others keep theirs', () =>
  expectAgreement(
    effort(6, 50),
    { always: ['tenants', 'jobs'], without: [...COSTLY, ...episodesBut('restore of a tenant')] },
    ['restores that bring back a finished job', 'restores that delete a later job'],
  ));

test('a huge command and many failed timers harm nobody else', () =>
  expectAgreement(
    effort(1, 10),
    { always: COSTLY, without: ['short delays', 'three nodes', ...episodesBut()] },
    COSTLY,
  ));

test.run();
