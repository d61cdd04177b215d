/** Tests rule R8: when the nodes that serve pause for resharding. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { AboutCluster } from '../../../../src/coordinator/membership/description.ts';
import { CATCHING_UP, declines, judgeWishes } from '../../../../src/resharding/nodes/wishes.ts';

const wish = (change: object = {}) => ({
  wish: { shards: 8, workers: 2, machine: 'kv', needsChange: true, ...change },
});
const report = (step: string) => ({ reshard: { step, shards: 8, machine: 'kv' } });
const judge = (...members: (object | undefined)[]) =>
  judgeWishes(members.map((about, at) => ({ id: at + 1, about: about as AboutCluster | undefined })));

const test = suite('resharding: wishes');

test('nothing is pending unless a member needs a change', () => {
  assert.is(judge(wish({ needsChange: false, isWilling: true }), {}, undefined), undefined);
});

test('the members pause only if all agree and none has an obstacle', () => {
  const cases: [object | undefined, string][] = [
    [wish(), ''],
    [wish({ workers: 4 }), ''],
    [wish({ needsChange: false }), ''],
    [wish({ needsChange: false, workers: 4, isWilling: true }), ''],
    [report('asking'), ''],
    [report('built'), ''],
    [report('prepared'), ''],
    [report('committed'), 'node 2 waits for the end of an earlier attempt'],
    [undefined, 'node 2 has not answered yet'],
    [{}, 'node 2 runs without the reshard setting'],
    [wish({ shards: 4, needsChange: false }), 'node 2 has shards: 4'],
    [wish({ machine: 'ledger' }), 'node 2 runs ledger, not kv'],
    [wish({ needsChange: false, workers: 1 }), 'node 2 has workers: 1'],
    [wish({ obstacle: 'a backup to end' }), 'node 2 waits for a backup to end'],
    [wish({ pending: 'is catching up' }), 'node 2 is catching up'],
    [{ ...wish(), ...report('withdrawn') }, 'node 2 waits for the end of an earlier attempt'],
  ];
  for (const [other, detail] of cases) {
    const verdict = judge(wish(), other);
    assert.equal([verdict?.detail, verdict?.awaited], [detail, detail === '' ? [] : [2]]);
  }
});

test('a node that has paused waits for a member that catches up, but not for one that builds again', () => {
  const isDeclined = (change: object): boolean => declines({ wish: { shards: 3, ...change } } as AboutCluster, 3);
  assert.not.ok(declines(undefined, 3));
  assert.equal([{}, { pending: CATCHING_UP }].filter(isDeclined), []);
  assert.ok([{ pending: 'is reading the old shards' }, { obstacle: 'a backup' }, { shards: 2 }].every(isDeclined));
});

test.run();
