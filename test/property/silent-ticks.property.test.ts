/** The ticks that a worker may put off do nothing, whatever has happened to the group before. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { Prng } from '../../src/base/prng.ts';
import { without } from '../support/core-group.ts';
import { effort } from '../support/effort.ts';
import { GrantGroup } from '../support/grant-group.ts';

/** Returns the number of silent ticks that were checked. */
function play(members: number, prng: Prng): number {
  const group = new GrantGroup(members);
  let checked = 0;
  const steps: ((member: number) => unknown)[] = [
    (member) => prng.chance(0.2) && group.ask(member),
    (member) => group.act(member, ({ grant }) => grant.release()),
    (member) => group.replicas[member].canPropose && group.propose(member),
    (member) => prng.chance(0.2) && group.act(member, (replica) => replica.transfer(prng.range(0, members))),
    (member) => prng.chance(0.2) && group.act(member, (replica) => replica.suspect(prng.range(0, members))),
    (member) => (prng.chance(0.2) ? group.stall(member) : group.flush(member)),
    (member) => group.run(prng.range(0, 250), [], without(member)),
    () => group.run(prng.range(0, 50)),
    () => group.settle(() => prng.chance(0.7)),
    () => group.take(() => prng.chance(0.5)),
  ];
  for (let step = 0; step < 100; step++) {
    const member = prng.range(0, members);
    prng.pick(steps)(member);
    const replica = group.replicas[member];
    if (replica.state.holders !== 0 || group.holds(member)) assert.is(replica.silentTicks, 0);
    for (let left = replica.silentTicks; left > 0; left--, checked++) {
      replica.tick();
      assert.is(replica.outbox.count, 0);
    }
  }
  return checked;
}

const test = suite('property: silent ticks');

test('Z6: silent ticks emit no action, and there are none beside a read grant', async () => {
  let checked = 0;
  const property = fc.property(fc.constantFrom(3, 5), fc.noShrink(fc.nat()), (members, seed) => {
    checked += play(members, new Prng(seed));
  });
  await fc.assert(property, { numRuns: effort(100, 2000) });
  assert.ok(checked > 5000, `${checked} ticks were checked`);
});

test.run();
