/** Which hashes of a plain state a restarted replica offers for comparison. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import type { GroupDriver } from '../../../../src/replica/group/driver.ts';
import { MachineReporter } from '../../../../src/replica/status/machine-reporter.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('replica/status/machine-reporter');

/** A replica that has hashed its state at the watermark 2, and has no leader yet. */
function restarted() {
  const machine = new AppliedMachine(defineMachine({ init: () => ({}), apply() {}, query() {} }));
  machine.propose('a', 0);
  const { applier } = machine;
  const replica = { isLeader: false, commitWatermark: 2, recoveryEnd: 0, state: { heardBallot: 0, heardCommit: 0 } };
  const driver = { groupId: 0, appliedWatermark: 2, applier, replica, chain: { knows: () => false } };
  const reported: number[] = [];
  const reporter = new MachineReporter(driver as unknown as GroupDriver, undefined, (message) => {
    if (message.kind === 'stateHash') reported.push(message.watermark);
  });
  const report = (): number[] => {
    reporter.report(new Float64Array(1));
    return reported.splice(0);
  };
  applier.scanner?.hash(2);
  assert.equal(report(), []);
  return { replica, report, hash: (watermark: number) => applier.scanner?.hash(watermark) };
}

test('a follower offers no hash that lacks the commands which it has missed', () => {
  const { replica, report, hash } = restarted();
  replica.state = { heardBallot: 1, heardCommit: 3 };
  assert.equal(report(), []);
  replica.state.heardCommit = 4;
  hash(3);
  assert.equal(report(), [3]);
});

test('a replica that has missed nothing offers its first hash once the shard has a leader', () => {
  for (const change of [{ isLeader: true }, { state: { heardBallot: 1, heardCommit: 2 } }]) {
    const { replica, report } = restarted();
    Object.assign(replica, change);
    assert.equal(report(), [2]);
  }
});

test.run();
