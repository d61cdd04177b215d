/** What a node knows of the others while the members change. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { ChangeProgress, type ReportedProgress } from '../../../../src/coordinator/membership/progress.ts';
import { firstMembers } from '../../../../src/paxos/member-set.ts';

const { members } = firstMembers([1, 2, 3].map((id) => ({ id, host: 'h', port: id })));

const test = suite('coordinator/membership/progress');

test('members are polled during a change, and one that does not answer has no progress', async () => {
  const there = new Map<number, ReportedProgress>([[2, { shards: 2, slots: 90 }]]);
  const state = { isChanging: false, told: 0 };
  const progress = new ChangeProgress({
    id: 1,
    isChanging: () => state.isChanging,
    members: () => members,
    own: () => ({ shards: 1, slots: 40 }),
    publish: () => {
      state.told += 1;
    },
    probe: async ({ id }) => there.get(id),
  });
  await progress.look();
  assert.equal([state.told, progress.of(2)], [0, undefined]);
  state.isChanging = true;
  await progress.look();
  assert.equal(
    members.map(({ id }) => progress.of(id)),
    [{ shardsArrived: 1, slotsBehind: 50 }, { shardsArrived: 2, slotsBehind: 0 }, undefined],
  );
  state.isChanging = false;
  await progress.look();
  await progress.look();
  assert.equal([state.told, progress.of(2)], [2, undefined], 'the end is told once');
  progress.close();
});

test.run();
