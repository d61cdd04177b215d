/** Gives a replica the inputs of its node in any order, and compares its behavior with the latest value of each. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Replica } from '../../src/paxos/replica.ts';
import { CANDIDATE } from '../../src/paxos/replica-state.ts';
import { drain } from '../support/core.ts';
import { elect, heartbeatReplyOf, invite, loneReplica, promisePayloadOf } from '../support/lone-replica.ts';

const FIRST = {
  ...{ isHeld: false, mayLead: true, payload: 0, isBurdened: false, isMigrating: false },
  ...{ machine: 'ready' as 'ready' | 'missing' | 'restoring', serial: 0 },
};
type Model = typeof FIRST;

const mayCampaign = (model: Model): boolean => !model.isHeld && model.mayLead && model.machine === 'ready';

const STEPS: Record<string, (replica: Replica, model: Model, flag: boolean, n: number) => void> = {
  'N1, N2: epoch status'(replica, model, isHeld, n) {
    const wasLeader = replica.isLeader;
    replica.quiescence.startQuiesced();
    replica.inputs.setEpochStatus({ announcedEpoch: 0, isHeld, ...(n % 2 === 0 && { awaitedStandbys: n }) });
    assert.equal([replica.state.isQuiesced, replica.state.awaitedStandbys], [false, n % 2 === 0 ? n : 0]);
    model.isHeld = isHeld;
    replica.tick();
    assert.is(replica.isLeader, wasLeader && !isHeld);
  },
  'N3: policy'({ inputs, quiescence, state }, model, mayLead, n) {
    quiescence.startQuiesced();
    inputs.setLeaderPolicy((n % 4) - 1, mayLead);
    assert.not(state.isQuiesced);
    model.mayLead = mayLead;
  },
  payload({ inputs }, model, _flag, n) {
    inputs.setPayload(n);
    model.payload = n;
  },
  burden({ inputs }, model, flag) {
    inputs.setBurdened(flag);
    model.isBurdened = flag;
  },
  migration({ inputs }, model, flag) {
    inputs.setMigrating(flag);
    model.isMigrating = flag;
  },
  'N6: lost image'({ inputs, state }, model) {
    inputs.loseImage(state.truncationPoint);
    assert.is(state.snapshotWatermark, 0);
    model.machine = 'missing';
  },
  'N7: restore'(replica, model, isDone, n) {
    const watermark = replica.commitWatermark + n + 1;
    promisePayloadOf(replica);
    if (n % 2 === 0) replica.install(watermark, 100);
    else replica.inputs.findImage(watermark, 100, watermark);
    assert.equal([replica.commitWatermark, replica.state.snapshotWatermark], [watermark, watermark]);
    replica.inputs.beginRestore();
    if (isDone) replica.inputs.endRestore();
    model.machine = isDone ? 'ready' : 'restoring';
  },
  'M28: members'({ epochs, state }, _model, isRemoved) {
    epochs.noteMembers({ removed: isRemoved ? [4, 1] : [4] });
    assert.is(state.hasLeft, isRemoved);
  },
  'N4, N5: replies'(replica, { payload, isBurdened, isMigrating, mayLead, machine }) {
    assert.is(promisePayloadOf(replica), payload);
    const isUnfit = isBurdened || isMigrating || !mayLead || machine !== 'ready';
    assert.equal(heartbeatReplyOf(replica), { payload, isBurdened: isUnfit });
  },
  'N3, N9: campaign'(replica, model) {
    assert.is(invite(replica) === CANDIDATE, mayCampaign(model));
  },
  'P22, Y6: leadership'(replica, model, stops) {
    if (!mayCampaign(model)) return;
    elect(replica);
    if (stops) replica.stopProposing();
    model.serial += 1;
    assert.equal([replica.canPropose, replica.state.leadershipSerial], [!stops, model.serial]);
  },
};

const test = suite('property/inputs');

test('a replica acts on the latest value of each input, whatever came before', async () => {
  const steps = fc.array(fc.tuple(fc.constantFrom(...Object.keys(STEPS)), fc.boolean(), fc.nat(99)), {
    maxLength: 30,
    size: 'max',
  });
  await fc.assert(
    fc.property(fc.nat(99), steps, (serial, drawn) => {
      const replica = loneReplica();
      const model = { ...FIRST, serial };
      replica.recovery.finish(serial);
      for (const [name, flag, n] of drawn) {
        STEPS[name](replica, model, flag, n);
        drain(replica.outbox);
      }
    }),
    { numRuns: 200 },
  );
});

test.run();
