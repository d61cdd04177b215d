/** Follows the leadership of a group from any leader, for any mix of distant, unfit, lagging and preferred members. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { CatchUp } from '../../src/paxos/catch-up.ts';
import { LeaderHeartbeat } from '../../src/paxos/leader-heartbeat.ts';
import { Lease, NO_LEASE } from '../../src/paxos/lease.ts';
import { FIRST_FIT, PreferredLeader } from '../../src/paxos/preferred-leader.ts';
import { LEADER } from '../../src/paxos/replica-state.ts';
import { makeState } from '../support/core.ts';

const groups = fc.constantFrom(3, 5).chain((members) =>
  fc.record({
    members: fc.constant(members),
    first: fc.nat(members - 1),
    preferred: fc.oneof(fc.constantFrom(FIRST_FIT, -1), fc.nat(members - 1)),
    distant: fc.nat(2 ** members - 1),
    unfit: fc.nat(2 ** members - 1),
    behind: fc.oneof(fc.constant(0), fc.nat(2 ** members - 1)),
    areAvailable: fc.boolean(),
  }),
);

const test = suite('property/preferred-leader');

test('leadership avoids distant members and comes to rest (C5, C6, C7, C10)', async () => {
  await fc.assert(
    fc.property(groups, ({ members, first, preferred, distant, unfit, behind, areAvailable }) => {
      const all = Array.from({ length: members }, (_, member) => member);
      const has = (mask: number, member: number): boolean => member >= 0 && (mask & (1 << member)) !== 0;
      for (let [leader, moves] = [first, 0]; leader >= 0; moves++) {
        assert.ok(moves <= 1, 'one transfer is enough');
        const state = Object.assign(makeState(leader, members), { role: LEADER, preferred, distant });
        const heartbeats = new LeaderHeartbeat(state, new Lease(state, NO_LEASE));
        heartbeats.reset();
        const others = all.filter((member) => member !== leader);
        for (const member of others) heartbeats.onReply(member, 0, has(unfit, member));
        state.window.advance(1);
        state.truncationPoint = 1;
        const catchUp = new CatchUp(state);
        for (const member of others) catchUp.note(member, has(behind, member) ? 0 : 1);
        const { target, successor } = new PreferredLeader(state, heartbeats, catchUp, new Prng(1), { areAvailable });
        const fit = others.filter((member) => !has(unfit | behind, member));
        const isAnyNear = fit.some((member) => !has(distant, member));
        assert.ok(!has(distant, target) || target === preferred, 'C5');
        if (has(distant, leader) && leader !== preferred && areAvailable && isAnyNear)
          assert.ok(fit.includes(target), 'C6');
        assert.is(fit.includes(successor), fit.length > 0);
        assert.not(has(distant, successor) && isAnyNear, 'C7');
        assert.not(has(behind, successor) || has(behind, target), 'C10');
        leader = target;
      }
    }),
    { numRuns: 500 },
  );
});

test.run();
