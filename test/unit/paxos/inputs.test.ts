/** The inputs from a replica's own node, and the read-only view that makes them the only way in. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { makeBallot } from '../../../src/paxos/ballot.ts';
import { Configuration } from '../../../src/paxos/configuration.ts';
import * as M from '../../../src/paxos/message.ts';
import { CANDIDATE, FOLLOWER } from '../../../src/paxos/replica-state.ts';
import type { ReplicaView } from '../../../src/paxos/replica-view.ts';
import { drain, message, sent, TIMING } from '../../support/core.ts';
import { elect, heartbeatReplyOf, invite, loneReplica, promisePayloadOf } from '../../support/lone-replica.ts';

const test = suite('paxos/inputs');

const statusOf = ({ announcedEpoch, isHeld, isAccepted, excludedMembers, awaitedStandbys }: ReplicaView) => ({
  ...{ announcedEpoch, isHeld, isAccepted, excludedMembers, awaitedStandbys },
});

test('N1: an epoch status replaces the previous one completely, and ends quiescence', () => {
  const first = { announcedEpoch: 3, isHeld: true, isAccepted: true, excludedMembers: 2, awaitedStandbys: 4 };
  const { state, inputs, quiescence } = loneReplica({ epochStatus: first });
  assert.equal(statusOf(state), first);
  quiescence.startQuiesced();
  assert.ok(state.isQuiesced);
  inputs.setEpochStatus({ announcedEpoch: 4, isHeld: false });
  assert.equal(statusOf(state), {
    announcedEpoch: 4,
    isHeld: false,
    isAccepted: false,
    excludedMembers: 0,
    awaitedStandbys: 0,
  });
  assert.not(state.isQuiesced);
});

test('N2: a leader that is held steps down at its next tick, and campaigns again only after its release', () => {
  const replica = loneReplica();
  elect(replica);
  replica.inputs.setEpochStatus({ announcedEpoch: 0, isHeld: true });
  replica.tick();
  drain(replica.outbox);
  assert.is(invite(replica), FOLLOWER);
  replica.inputs.setEpochStatus({ announcedEpoch: 0, isHeld: false });
  assert.is(invite(replica), CANDIDATE);
});

test('N3: a leader policy ends quiescence, and a replica that may not lead does not campaign', () => {
  const replica = loneReplica({ mayLead: false });
  assert.is(invite(replica), FOLLOWER);
  replica.quiescence.startQuiesced();
  replica.inputs.setLeaderPolicy(2, true);
  assert.equal([replica.state.isQuiesced, replica.state.preferred, invite(replica)], [false, 2, CANDIDATE]);
});

test('N4: promises and heartbeat replies carry the latest payload', () => {
  const replica = loneReplica({ payload: 5 });
  assert.is(promisePayloadOf(replica), 5);
  replica.inputs.setPayload(6);
  assert.equal([promisePayloadOf(replica), heartbeatReplyOf(replica).payload], [6, 6]);
});

test('N5: a replica asks not to be made leader only while it is burdened or migrating', () => {
  const replica = loneReplica();
  for (const input of ['setBurdened', 'setMigrating'] as const)
    for (const value of [true, false]) {
      replica.inputs[input](value);
      assert.is(heartbeatReplyOf(replica).isBurdened, value, input);
    }
});

test('N6, N7: a snapshot is offered from when it is found until it is lost', () => {
  const replica = loneReplica();
  const answer = (): string[] => {
    replica.step(message(M.FETCH, { slot: 0, aux: 1 }));
    return sent(drain(replica.outbox));
  };
  replica.inputs.findImage(9, 100, 9);
  assert.equal([replica.commitWatermark, answer()], [9, ['SNAPSHOT_OFFER']]);
  replica.inputs.beginRestore();
  replica.inputs.loseImage(9);
  assert.equal([replica.state.hasState, replica.state.isRestoring, answer()], [false, false, []]);
  replica.inputs.findImage(9, 100, 9);
  assert.ok(replica.state.hasState);
});

test("N8: a restore needs an image, such as a peer's", () => {
  const replica = loneReplica();
  replica.inputs.loseImage(0);
  assert.throws(() => replica.inputs.beginRestore(), /N8/);
  replica.install(9, 100);
  assert.ok(replica.state.hasState);
});

test('N9: during a restore a replica votes, but does not campaign', () => {
  const replica = loneReplica();
  replica.inputs.findImage(9, 100, 9);
  replica.inputs.beginRestore();
  replica.step(message(M.ACCEPT, { ballot: makeBallot(1, 1), slot: 9, commit: 9 }));
  assert.equal(sent(drain(replica.outbox)), ['ACCEPTED']);
  assert.is(invite(replica), FOLLOWER);
  replica.inputs.endRestore();
  assert.is(invite(replica), CANDIDATE);
});

test('P22, Y6: a leader that stopped proposing proposes again in its next leadership, whose serial is higher', () => {
  const replica = loneReplica();
  replica.recovery.promise(makeBallot(1, 1), 4);
  replica.recovery.finish(7);
  assert.is(replica.state.persistedSequence, 4);
  elect(replica);
  assert.equal([replica.state.leadershipSerial, replica.canPropose], [8, true]);
  replica.stopProposing();
  assert.not(replica.canPropose);
  elect(replica);
  assert.equal([replica.state.leadershipSerial, replica.canPropose], [9, true]);
});

test('M27: only unknown members of the current epoch can be supplied', () => {
  const { epochs, state } = loneReplica({ configuration: Configuration.unknown(2, 0, 1) });
  assert.throws(() => epochs.adopt(new Configuration(3, [1, 2], 0)), /M27/);
  epochs.adopt(new Configuration(2, [1, 2], 0));
  assert.ok(state.configuration.isVoter);
  assert.throws(() => epochs.adopt(new Configuration(2, [1, 3], 0)), /M27/);
});

test('M28: a member set tells a replica whether it has left, and corrects the first slot if it records one', () => {
  const { epochs, state } = loneReplica();
  epochs.noteMembers({ removed: [2], since: 5 });
  assert.equal([state.hasLeft, state.firstSlot], [false, 5]);
  epochs.noteMembers({ removed: [2, 1] });
  assert.equal([state.hasLeft, state.firstSlot], [true, 5]);
});

test('the compiler rejects every way of changing the state through its view', () => {
  const { state } = loneReplica();
  // @ts-expect-error: a field
  state.isHeld = true;
  // @ts-expect-error: an element of an array
  state.window.voteBallot[0] = 1;
  // @ts-expect-error: a nested field
  state.timing.retryTicks = TIMING.retryTicks;
  // @ts-expect-error: a method
  state.window.advance(1);
  assert.equal(
    [state.isHeld, state.commitWatermark],
    [true, 1],
    'the view is a type, and so costs nothing at run time',
  );
});

test.run();
