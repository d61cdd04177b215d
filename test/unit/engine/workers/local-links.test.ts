/** Tests cutting and restoring links between the replicas of one process. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LocalLinks } from '../../../../src/engine/workers/local-links.ts';

const test = suite('engine/workers/local-links');

test('cutting and restoring a link affects both ends', () => {
  const links = new LocalLinks([0, 1, 2]);
  links.set(0, 2, false);
  assert.equal(
    [0, 1, 2].map((replica) => links.cutFrom(replica)),
    [[2], [], [0]],
  );
  links.set(2, 0, true);
  assert.equal(links.cutFrom(0), []);
});

test('a link from a replica to itself or to an unknown replica is rejected', () => {
  const links = new LocalLinks([0, 1, 2]);
  for (const [one, other] of [
    [1, 1],
    [0, 3],
    [-1, 0],
  ] as const)
    assert.throws(() => links.set(one, other, false), /There is no link between replicas/);
});

test.run();
