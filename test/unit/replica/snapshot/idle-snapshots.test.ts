import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import * as idle from '../../../../src/replica/snapshot/idle-snapshots.ts';

const test = suite('replica/snapshot/idle-snapshots');

type Scanner = { cost: number; isHashable: boolean; hashedAt: number };

/** A shard that has just applied a command. `dueIn` ticks for some time, and counts the snapshots. */
function make(code = { kind: 'store', version: 0 }, scanner?: Scanner, storeBytes = 0) {
  const applier = { digest: 0, commands: 0, isComparable: true, scanner, version: { code } };
  const state = { snapshotBytes: 0, snapshotWatermark: 0 };
  const driver = { applier, appliedWatermark: 0, replica: { state }, divergence: { isInDoubt: false } };
  const rule = new idle.IdleSnapshots(driver as never, new idle.IdleBudget(), () => storeBytes);
  const clock = new Float64Array(1);
  const apply = (): void => {
    applier.digest = applier.commands = driver.appliedWatermark += 1;
  };
  const dueIn = (ms: number): number => {
    let count = 0;
    for (const end = clock[0] + ms; clock[0] < end; clock[0] += 10) if (rule.isDue(clock)) count += 1;
    return count;
  };
  apply();
  return { rule, driver, apply, dueIn };
}

const LONG_MS = 10 * idle.IDLE_MS;
const PLAIN = { kind: 'user', version: 1 };

test('one snapshot is due after the last command, and none for slots that change nothing', () => {
  const { rule, driver, apply, dueIn } = make();
  for (let round = 0; round < 5; round++, apply()) assert.is(dueIn(idle.IDLE_MS / 2), 0);
  assert.equal([rule.isPending, dueIn(LONG_MS), rule.isPending], [true, 1, false]);
  driver.appliedWatermark += 1;
  assert.is(dueIn(LONG_MS), 0);
});

test('a large state gets none', () => {
  const raw = make(PLAIN);
  raw.driver.replica.state.snapshotBytes = idle.SMALL_BYTES + 1;
  const plain = make(PLAIN, { cost: 1e6, isHashable: true, hashedAt: 1 });
  for (const { rule, dueIn } of [raw, plain, make(undefined, undefined, idle.SMALL_BYTES + 1)])
    assert.equal([dueIn(LONG_MS), rule.isPending], [0, false]);
});

test('a state that a snapshot might not keep whole gets none', () => {
  assert.is(make({ kind: 'user', version: 0 }).dueIn(LONG_MS), 0);
  assert.is(make(PLAIN, { cost: 1, isHashable: false, hashedAt: 1 }).dueIn(LONG_MS), 0);
});

test('the snapshot waits for the hash of a plain state, and for the end of a doubt', () => {
  const scanner = { cost: 1, isHashable: true, hashedAt: 0 };
  const { driver, dueIn } = make(PLAIN, scanner);
  assert.is(dueIn(LONG_MS), 0);
  scanner.hashedAt = 1;
  driver.divergence.isInDoubt = true;
  assert.is(dueIn(LONG_MS), 0);
  driver.divergence.isInDoubt = false;
  assert.is(dueIn(LONG_MS), 1);
});

test('the budget allows a burst, and then one snapshot per interval', () => {
  const budget = new idle.IdleBudget();
  const spent = (ms: number): number =>
    Array.from({ length: 1000 }, () => budget.spend(Float64Array.of(ms))).filter(Boolean).length;
  assert.equal([spent(0), spent(3 * idle.EARN_MS), spent(1e9)], [idle.BURST, 3, idle.BURST]);
});

test.run();
