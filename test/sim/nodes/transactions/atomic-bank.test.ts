/** A bank of transactions on three nodes. Each seed meets every fault, in its own order, and its history is checked. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { effort } from '../../../support/effort.ts';
import { expectToPass } from '../harness/expect.ts';
import type { Operator } from '../harness/operator.ts';
import { seedsFrom } from '../harness/simulate.ts';
import {
  injectAll,
  loadBank,
  overload,
  partition,
  powerCut,
  snapshotTransfer,
  startBank,
  versionSwitch,
} from './atomic-faults.ts';
import { AtomicHistory } from './atomic-history.ts';
import { Tellers } from './atomic-tellers.ts';

async function play(operator: Operator): Promise<void> {
  const hosts = await startBank(operator);
  const tellers = new Tellers(operator);
  const faults = [partition, partition, powerCut, powerCut, snapshotTransfer, overload, versionSwitch, versionSwitch];
  await injectAll(operator, tellers, faults);
  await tellers.close(hosts);
}

const test = suite('sim nodes: atomic bank');

test('transactions stay atomic and strictly serializable through every fault', async () => {
  const settings = await loadBank('../machines/atomic-machine.js');
  const results = await expectToPass(seedsFrom(1, effort(1, 20)), play, settings);
  for (const outcome of ['unknown', 'repeated', 'shed', 'refused at a later entry', 'linearizable read', 'stale read'])
    assert.ok(
      results.some(({ counts }) => counts[outcome] > 0),
      `no call was counted as '${outcome}'`,
    );
});

/** Checks a history in which Ann has paid Bob, and a later read has seen so many of their changes. */
function checkPayment(seen: [number, number], journalOfBob: number[], isStale = false, amount = 5): void {
  const history = new AtomicHistory();
  history.end(history.begin(Object.entries({ ann: -5, bob: 5 })), 'applied');
  const [ann, bob] = [-5, amount].map((one, at) => ({ balance: one * seen[at], changes: seen[at] }));
  history.end(history.begin([], isStale), 'none', Object.entries({ ann, bob }));
  history.check(new Map(Object.entries({ ann: [0], bob: journalOfBob })));
}

test('the check notices a half or repeated transfer, a wrong balance, and a torn or outdated read', () => {
  checkPayment([1, 1], [0]);
  checkPayment([0, 0], [0], true);
  assert.throws(() => checkPayment([1, 0], []), /was booked/);
  assert.throws(() => checkPayment([1, 1], [0, 0]), /was booked/);
  assert.throws(() => checkPayment([1, 1], [0], false, 6), /wrong balance/);
  assert.throws(() => checkPayment([1, 0], [0], true), /no serial order/);
  assert.throws(() => checkPayment([0, 0], [0]), /began after its end/);
});

test.run();
