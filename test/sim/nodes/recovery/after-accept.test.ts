/** What the simulator's operator and checker do about `synod accept`. A mistake in either reports a false failure. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { acceptUntilItVotes } from '../episodes/episodes.ts';
import { expectToPass } from '../harness/expect.ts';
import { History } from '../harness/history.ts';

const test = suite('sim nodes after accept');

test('the checker reports two values at one revision unless accept lies between them', () => {
  const failures: string[] = [];
  const history = new History((text) => failures.push(text));
  const [lost, survivor] = [history.beginWrite(1, 'a'), history.beginWrite(2, 'a')];
  lost.onRevision(1);
  history.beginEra(new Map(), true);
  const later = history.beginWrite(3, 'a');
  history.beginRead(2, 'a')({ value: survivor.value, revision: 1 });
  assert.equal(failures, []);
  history.beginRead(1, 'a')({ value: lost.value, revision: 1 });
  later.onRevision(1);
  assert.equal(failures, [
    'node 1 has v1 at revision 1 of a, and another has v2',
    'node 3 has v3 at revision 1 of a, and another has v1',
  ]);
});

test('the operator corrects the settings of an accepted copy if they name no peer', async () => {
  await expectToPass([1], async (operator) => {
    const [accepted, witness, absent] = await operator.bootstrap([1, 2, 3]);
    const directory = accepted.copy();
    await operator.stop([accepted, absent]);
    accepted.putBack(directory, false);
    accepted.commandLine = { members: [1] };
    operator.around.history.beginEra(new Map(), true);
    await acceptUntilItVotes(operator, accepted, [witness]);
    assert.equal(accepted.commandLine.members, [1, 2, 3]);
  });
});

test.run();
