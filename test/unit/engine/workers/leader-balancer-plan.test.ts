/** Tests which leadership transfer is chosen to balance the load. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { planTransfer } from '../../../../src/engine/workers/leader-balancer.ts';

const test = suite('engine/leaders/even-out');

test('the busiest member transfers the shard that best evens the load to the least busy member', () => {
  const leaders = [0, 0, 1, 2, 0];
  const rates = [9000, 4000, 3000, 1000, 500];
  assert.equal(planTransfer(0, [0, 1, 2], leaders, rates), { shard: 1, member: 2 });
  assert.is(planTransfer(1, [0, 1, 2], leaders, rates), undefined, 'others are left alone');
});

test('no shard moves if the gain is small, the load is low, or there is no other voter', () => {
  assert.is(planTransfer(0, [0, 1], [0, 1], [9000, 1000]), undefined, 'one hot shard is as hot elsewhere');
  assert.is(planTransfer(0, [0, 1], [0, 0, 1], [5000, 1000, 4500]), undefined);
  assert.is(planTransfer(0, [0, 1], [0, 0], [400, 300]), undefined);
  assert.is(planTransfer(0, [0], [0, 0], [9000, 9000]), undefined);
});

test('rebalancing converges: a second plan does not undo the first', () => {
  const leaders = [0, 0, 0, 0, 1, 2];
  const rates = [5000, 4000, 3000, 2000, 1000, 1000];
  for (let round = 0; round < 10; round++) {
    for (const self of [0, 1, 2]) {
      const found = planTransfer(self, [0, 1, 2], leaders, rates);
      if (found !== undefined) leaders[found.shard] = found.member;
    }
  }
  const loads = [0, 1, 2].map((member) =>
    rates.reduce((sum, rate, at) => (leaders[at] === member ? sum + rate : sum), 0),
  );
  assert.ok(Math.max(...loads) <= 7000, loads.join());
});

test.run();
