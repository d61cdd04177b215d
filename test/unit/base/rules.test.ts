/** A level and transactions share one number, but neither implies the other. Levels 5 and 7 are invented. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { allowsTransactions, commonRules, includesRules, rulesOf, uniteRules } from '../../../src/base/rules.ts';
import { RulesAgreement } from '../../../src/coordinator/rollout/rules-agreement.ts';

const test = suite('base/rules');

const ALL = [
  ...[0, 1, 2, 3, 5, 7].map((level) => ({ level, has: false })),
  ...[3, 5, 7].map((level) => ({ level, has: true })),
];

test('the stored number 4 is level 3 with transactions, and no level alone allows them', () => {
  assert.equal([rulesOf(3, false), rulesOf(3, true)], [3, 4]);
  for (const { level, has } of ALL) assert.is(allowsTransactions(rulesOf(level, has)), has);
});

test('levels and transactions are united, intersected and compared separately', () => {
  for (const one of ALL)
    for (const other of ALL) {
      const [a, b] = [rulesOf(one.level, one.has), rulesOf(other.level, other.has)];
      assert.is(uniteRules(a, b), rulesOf(Math.max(one.level, other.level), one.has || other.has));
      assert.is(commonRules(a, b), rulesOf(Math.min(one.level, other.level), one.has && other.has));
      assert.is(includesRules(a, b), one.level >= other.level && (one.has || !other.has));
      assert.is(a >= other.level, one.level >= other.level);
    }
});

test('members agree on the lowest level, and on transactions only if all ask for them', () => {
  const agreed = (own: number, ...others: number[]): number => {
    const agreement = new RulesAgreement(1, own);
    others.forEach((rules, id) => void agreement.onHandshake(id, rules));
    return agreement.supportedBy([...others.keys()]);
  };
  assert.equal(
    [agreed(10, 10, 10), agreed(10, 10, 9), agreed(10, 10, 8), agreed(10, 9, 8), agreed(9, 10, 10)],
    [10, 9, 8, 7, 9],
  );
});

test.run();
