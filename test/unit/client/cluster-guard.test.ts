/** Tests which clusters a client accepts after its first. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ClusterIdentity, formatIdentity, parseIdentity } from '../../../src/api/cluster-identity.ts';
import { ClusterGuard } from '../../../src/client/cluster-guard.ts';
import { processWarningsOf } from '../../support/process-warnings.ts';

const orders = (id: number, ...origins: number[]): ClusterIdentity => ({ name: 'orders', id, origins });

const test = suite('client/cluster-guard');

test('a client moves only to a descendant of the same name, and never back', async () => {
  let moves = 0;
  const guard = new ClusterGuard(() => moves++);
  const steps: [string, ClusterIdentity | undefined, boolean][] = [
    ['an earlier release', undefined, true],
    ['the first', orders(2, 1), true],
    ['an earlier release again', undefined, true],
    ['a stranger', orders(9), false],
    ['its origin', orders(1), false],
    ['the same backup under another name', { ...orders(2, 1), name: 'trial' }, false],
    ['a renamed copy', { ...orders(8, 1, 2), name: 'trial' }, false],
    ['a grandchild', orders(4, 1, 2, 3), true],
    ['the skipped child', orders(3, 1, 2), false],
    ['another backup of the first', orders(5, 1, 2), true],
    ['the abandoned restore', orders(4, 1, 2, 3), false],
  ];
  await processWarningsOf(() => {
    for (const [what, found, isAccepted] of steps)
      assert.is(guard.check(found, new URL('http://127.0.0.1')) === undefined, isAccepted, what);
  });
  assert.is(moves, 2);
});

test('a client follows each later restore of its lineage, and no earlier one', async () => {
  const at = (restoredAt: number, id: number, ...origins: number[]) => ({ ...orders(id, ...origins), restoredAt });
  let moves = 0;
  const guard = new ClusterGuard(() => moves++);
  const steps: [string, ClusterIdentity, boolean][] = [
    ["Tuesday's backup", at(100, 3, 1), true],
    ['a member of it that started later', at(120, 3, 1), true],
    ['a member of it that started earlier', at(90, 3, 1), true],
    ['a restore that was tried while its members started', at(110, 7, 1), false],
    ['the original', orders(1), false],
    ['a later restore of a stranger', at(900, 8, 9), false],
    ['a later renamed copy', { ...at(900, 2, 1), name: 'trial' }, false],
    ["Monday's backup", at(200, 2, 1), true],
    ["a node of Tuesday's that still runs", at(120, 3, 1), false],
    ['a sibling of an earlier release', orders(6, 1, 3), false],
    ["Tuesday's backup again", at(300, 3, 1), true],
    ['a node of its first restore', at(120, 3, 1), false],
    ['a descendant of its first restore', at(150, 4, 1, 3), false],
    ['a descendant of an earlier release', orders(5, 1, 3), true],
  ];
  await processWarningsOf(() => {
    for (const [what, found, isAccepted] of steps)
      assert.is(guard.check(found, new URL('http://127.0.0.1')) === undefined, isAccepted, what);
  });
  assert.is(moves, 3);
});

test('the time of a restore survives the header', () => {
  const identity = { ...orders(2, 1), restoredAt: 1_800_000_000_000 };
  assert.is(formatIdentity(identity), 'orders/2/1/0/1800000000000');
  assert.equal(parseIdentity(formatIdentity(identity)), identity);
});

test('any name survives the header', () => {
  for (const name of ['', 'a/1', 'größe 100%']) {
    const identity = { ...orders(2 ** 53 - 1, 7), name };
    assert.equal(parseIdentity(formatIdentity(identity)), identity);
  }
});

test.run();
