/** The simulated operator who changes the members. A step that it leaves out is reported as a lack of progress. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { FaultCounts } from './fault-counts.ts';
import type { Struck } from './fault-strikes.ts';
import { MemberChanges } from './member-changes.ts';
import { Seat } from './member-seat.ts';

const test = suite('sim member changes');

test('a member is restarted with the current members only once no peer that it knows can tell it more', () => {
  const state = { configuration: { epoch: 1 }, hasLeft: false };
  const life = { groups: [{ driver: { border: {}, replica: { state } } }] };
  const members = [0, 1, 2, 3, 4].map((index) => ({
    ...{ index, seat: new Seat(index, 3), life },
    ...{ lives: Number(index < 3), isOut: false, isRunning: index === 0 },
  }));
  const restarted: number[] = [];
  const struck = { members, counts: new FaultCounts(), say: () => {}, crash: (index: number) => restarted.push(index) };
  const changes = new MemberChanges(struck as unknown as Struck, 3, new Prng(1));
  const entries = [1, 4, 5].map((id, place) => ({ id, place, incarnation: 0, isVoter: true, host: '', port: 0 }));
  changes.onMembers({ epoch: 3, members: entries, removed: [2, 3] });
  members[1].seat.epoch = 2;
  changes.tick(false);
  assert.equal(restarted, []);
  // The other removed member still runs, but has missed the changes too.
  members[1].isOut = true;
  changes.tick(false);
  assert.equal([restarted, members[0].seat.idsByPlace], [[0], [1, 4, 5]]);
});

test.run();
