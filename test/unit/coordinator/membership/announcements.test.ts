/** Which descriptions of other nodes are believed, and which nodes start on hold. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Announcements, initialEpochStatus } from '../../../../src/coordinator/membership/announcements.ts';
import type { MemberSet } from '../../../../src/paxos/member-set.ts';
import { until } from '../../../support/until.ts';

const setOf = (epoch: number, voters: number[], standbys: number[] = []): MemberSet => ({
  ...{ epoch, removed: [] },
  members: [...voters, ...standbys].map((id) => ({
    ...{ id, place: id - 1, incarnation: 0, host: 'h', port: id },
    isVoter: voters.includes(id),
  })),
});

/** Node 2, which has no link. */
function make(set: MemberSet) {
  const directory = { clusterId: 7, isUnverified: false, boots: 1, hasLedUnconfirmed: false };
  const standing = initialEpochStatus(set, directory);
  const probed = new Set<number>();
  const announcements = new Announcements({
    ...{ id: 2, directory, epochStatus: standing, set: () => set, isUp: () => false, exclusions: () => [] },
    ...{ onDescription: () => {}, onAnswer: () => {}, publish: () => {} },
    probe: async ({ id }) => {
      probed.add(id);
      return '';
    },
  });
  return { announcements, directory, standing, probed };
}

const test = suite('coordinator/membership/announcements');

test('only a later member set of the same cluster and history is believed', () => {
  const { announcements } = make(setOf(2, [1, 2]));
  const later = { clusterId: 7, set: setOf(4, [1, 2, 3]) };
  assert.equal(announcements.receive(3, JSON.stringify(later)), later);
  const others = [
    { ...later, clusterId: 8 },
    ...[setOf(2, [1, 2, 3]), setOf(4, [2, 3]), setOf(4, [1, 2, 99]), { ...later.set, members: [null] }, null].map(
      (set) => ({ clusterId: 7, set }),
    ),
  ];
  for (const text of ['', '{', 'null', ...others.map((one) => JSON.stringify(one))])
    assert.is(announcements.receive(3, text), undefined, text);
});

test('a node is held if it could be a quorum with an outdated directory', () => {
  const isHeld = (set: MemberSet, isUnverified: boolean): boolean => initialEpochStatus(set, { isUnverified }).isHeld;
  const sets = [setOf(1, [1]), setOf(2, [1], [2]), setOf(1, [1, 2]), setOf(1, [1, 2, 3])];
  assert.equal(
    sets.map((set) => isHeld(set, true)),
    [true, true, true, false],
  );
  assert.equal(
    sets.map((set) => isHeld(set, false)),
    [false, true, false, false],
  );
});

test('a sole voter probes lower and higher ids, then leads without its standbys and records that', async () => {
  const { announcements, directory, standing, probed } = make(setOf(2, [2], [1, 3]));
  announcements.start();
  await until(() => !standing.isHeld);
  announcements.close();
  assert.equal([[...probed].sort(), directory.hasLedUnconfirmed], [[1, 3], true]);
});

test.run();
