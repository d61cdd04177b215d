/** What each control message does to the worker. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { Command, Reply } from '../../../../src/api/state-machine.ts';
import type { AllocationMeter } from '../../../../src/platform/allocation-meter.ts';
import { Applier } from '../../../../src/replica/apply/applier.ts';
import { SessionTable } from '../../../../src/replica/apply/session-table.ts';
import { DivergenceError } from '../../../../src/replica/group/divergence-guard.ts';
import type { LaneServer } from '../../../../src/replica/requests/lane-server.ts';
import type { BuiltWorker } from '../../../../src/replica/worker/build.ts';
import { ControlHandler } from '../../../../src/replica/worker/control-handler.ts';
import type { ControlMessage, WorkerMessage } from '../../../../src/replica/worker/protocol.ts';
import { createLane } from '../../../../src/rings/lane-writer.ts';
import { LANE_WRITES, REPLY_OK, REPLY_QUERY_FAILED } from '../../../../src/rings/layout.ts';
import { createRing } from '../../../../src/rings/ring.ts';
import { hosted } from '../../../support/hosted.ts';
import { ListMachine } from '../../../support/lane-kit.ts';

/** Answers a query with its bytes, twice. */
class TwiceMachine extends ListMachine {
  override query(query: Command, reply: Reply): void {
    const bytes = query.bytes.slice(query.offset, query.offset + query.length);
    reply.bytes.set(bytes, reply.offset);
    reply.bytes.set(bytes, reply.offset + bytes.length);
    reply.length = 2 * bytes.length;
  }
}

/** Creates a worker with groups 3 and 8 that records the calls made to it. */
function make() {
  const calls: unknown[][] = [];
  const groups = [3, 8].map((groupId) => ({
    groupId,
    addLane: (tap: LaneServer) => calls.push(['addLane', groupId, tap.laneId]),
    leave: () => calls.push(['leave', groupId]),
    leaveWith: (last: Uint8Array, member: number) => calls.push(['leaveWith', groupId, last.length, member]),
    removeLane: (laneId: number) => calls.push(['removeLane', groupId, laneId]),
    isRunning: true,
    driver: {
      replica: {
        isLeader: groupId === 8,
        preferredLeader: { successor: 2, target: 1 },
        quiescence: { recordActivity: () => calls.push(['wake', groupId]) },
        inputs: {
          setBurdened: (isBurdened: boolean) => calls.push(['burdened', groupId, isBurdened]),
          setDistant: (members: number) => calls.push(['distant', groupId, members]),
          setLeaderPolicy: (preferred: number, mayLead: boolean) => calls.push(['policy', groupId, preferred, mayLead]),
        },
      },
      appliedWatermark: 40 + groupId,
      applier: new Applier(hosted(new TwiceMachine()), new SessionTable()),
      transfer: (member: number) => calls.push(['transfer', groupId, member]),
    },
  }));
  const host = {
    groups,
    group: (id: number) => groups.find(({ groupId }) => groupId === id),
    suspect: (member: number) => calls.push(['suspect', member]),
    stop: (group: { groupId: number }, error: unknown) => calls.push(['stop', group.groupId, error]),
  };
  const meter = {
    start: (commands: number) => calls.push(['start', commands]),
    stop: (commands: number) => ({ bytes: 5, commands }),
  };
  const posted: WorkerMessage[] = [];
  const waiting: ControlMessage[] = [];
  const forwarding = new ControlHandler(
    { host, ports: { report: () => calls.push(['report']) } } as unknown as BuiltWorker,
    meter as unknown as AllocationMeter,
    (message) => posted.push(message),
    () => waiting.shift(),
  );
  const handle = (...messages: ControlMessage[]): void => {
    waiting.push(...messages);
    forwarding.handleAll();
    assert.is(waiting.length, 0);
  };
  return { calls, posted, groups, handle };
}

const laneOf = (groupId: number): ControlMessage => ({
  kind: 'lane',
  lane: { laneId: 11, groupId, lane: createLane(1 << 12, LANE_WRITES, 1), completions: createRing(1 << 12) },
});

const test = suite('replica/worker/control-handler');

test('a lane is added to its group, and ignored if the group is not hosted here', () => {
  const { calls, handle } = make();
  handle(laneOf(8), laneOf(4));
  assert.equal(calls, [['addLane', 8, 11]]);
});

test('a closed lane is removed, whichever group has it', () => {
  const { calls, handle } = make();
  handle({ kind: 'closeLane', laneId: 11 });
  assert.equal(calls, [
    ['removeLane', 3, 11],
    ['removeLane', 8, 11],
  ]);
});

test('all waiting messages are handled, in order', () => {
  const { calls, handle } = make();
  handle(
    { kind: 'suspect', memberIndex: 2 },
    { kind: 'transfer', groupId: 3, memberIndex: 1 },
    { kind: 'transfer', groupId: 99, memberIndex: 1 },
    { kind: 'suspect', memberIndex: 0 },
  );
  assert.equal(calls, [
    ['suspect', 2],
    ['transfer', 3, 1],
    ['suspect', 0],
  ]);
});

test('an urgent preference moves the leader at once', () => {
  const { calls, handle } = make();
  handle({ kind: 'leading', groupId: 8, preferredMember: 1, mayLead: true, isUrgent: true });
  assert.equal(calls.at(-1), ['transfer', 8, 1]);
});

test('a transfer with a last command is passed to its group', () => {
  const { calls, handle } = make();
  handle({ kind: 'transfer', groupId: 8, memberIndex: 1, last: new Uint8Array(5) });
  assert.equal(calls, [['leaveWith', 8, 5, 1]]);
});

test('a group is told its preferred leader and whether it may lead', () => {
  const { calls, handle } = make();
  handle({ kind: 'leading', groupId: 3, preferredMember: 2, mayLead: false }, { kind: 'wake', groupId: 8 });
  assert.equal(calls, [
    ['policy', 3, 2, false],
    ['wake', 8],
  ]);
});

test('a group is told the distant voters when they change', () => {
  const { calls, handle } = make();
  handle({ kind: 'leading', groupId: 3, preferredMember: 2, mayLead: true, distant: 0 });
  assert.equal(calls.at(-1), ['distant', 3, 0]);
});

test('a stopping worker transfers its leaderships and no longer campaigns', () => {
  const { calls, handle } = make();
  handle({ kind: 'handOver' });
  assert.equal(calls, [
    ['burdened', 3, true],
    ['leave', 3],
    ['burdened', 8, true],
    ['leave', 8],
  ]);
});

test('a group whose replies diverge is stopped on this replica, with the slot', () => {
  const { calls, handle } = make();
  handle({ kind: 'deviates', groupId: 8, slot: 123 }, { kind: 'deviates', groupId: 99, slot: 1 });
  assert.is(calls.length, 1);
  const [name, groupId, error] = calls[0];
  assert.equal([name, groupId], ['stop', 8]);
  assert.instance(error, DivergenceError);
  assert.is((error as DivergenceError).slot, 123);
});

test('allocation is measured over the commands of all groups', () => {
  const { calls, posted, groups, handle } = make();
  groups[0].driver.applier.commands = 7;
  groups[1].driver.applier.commands = 10;
  handle({ kind: 'allocation', phase: 'start' });
  assert.equal([calls, posted], [[['report'], ['start', 17]], []]);
  groups[0].driver.applier.commands = 27;
  handle({ kind: 'allocation', phase: 'stop' });
  assert.equal(posted, [{ kind: 'allocation', bytes: 5, commands: 37 }]);
});

test('an inspection is answered by the machine of this replica, with what it has applied', () => {
  const { posted, handle } = make();
  const query = new TextEncoder().encode('digest');
  handle({ kind: 'inspect', requestId: 6, groupId: 3, query }, { kind: 'inspect', requestId: 7, groupId: 99, query });
  const reply = new TextEncoder().encode('digestdigest');
  assert.equal(posted, [{ kind: 'inspected', requestId: 6, status: REPLY_OK, applied: 43, reply }]);
});

test('the answer to an inspection is a copy: the next one does not change it', () => {
  const { posted, handle } = make();
  const ask = (text: string, requestId: number): ControlMessage => ({
    kind: 'inspect',
    requestId,
    groupId: 8,
    query: new TextEncoder().encode(text),
  });
  handle(ask('a', 1), ask('b', 2));
  const texts = posted.map((message) => (message.kind === 'inspected' ? Buffer.from(message.reply).toString() : ''));
  assert.equal(texts, ['aa', 'bb']);
});

test('an inspection during a snapshot restore is rejected without crashing the worker', () => {
  const { groups, handle, posted } = make();
  groups[0].driver.applier.phase = 'restoring';
  handle({ kind: 'inspect', requestId: 1, groupId: 3, query: new Uint8Array(4) });
  const [answer] = posted as Extract<WorkerMessage, { kind: 'inspected' }>[];
  assert.equal([answer?.status, answer?.applied], [REPLY_QUERY_FAILED, 43]);
});

test.run();
