/** Mutations of the time slices, the lanes' windows and the refusal of late calls. */
import { type Mutation, m } from './mutation.ts';

const APPLIER = 'replica/apply/applier';
const RUNNER = 'replica/worker/group-runner';
const WINDOW = 'replica/requests/lane-window';
const QUEUE = 'coordinator/calls/wait-queue';
const [LOAD, SIGNALS] = ['coordinator/calls/lane-load', 'api/signal-timeout'];
const EVIDENCE = ['unit/coordinator/calls/lane-load'];
const SLICES = ['unit/replica/apply/time-slice'];
const PAUSES = ['property/paused-slots'];
const CALLS = ['unit/coordinator/calls/overload'];
const WINDOWS = ['unit/replica/requests/lane-window'];
const COURIER = ['unit/replica/worker/courier'];

export const OVERLOAD_MUTATIONS: readonly Mutation[] = [
  m('replica/apply/time-slice', 'ms[MARK] >= ms[END]', 'false', 'overload: a slice never ends', SLICES),
  m(RUNNER, 'applier.slice?.isSpent !== true', 'true', 'overload: every busy shard prolongs an iteration', SLICES),
  m(
    'replica/worker/scheduler',
    'this.#firstToExecute = group.groupId + 1',
    'void 0',
    'overload: a busy shard starves the others',
    SLICES,
  ),
  m(RUNNER, 'this.#firstToRead = i + 1;', '', 'overload: a busy lane of queries starves the others', SLICES),
  m(
    'replica/requests/read-queue',
    'isTimed && slice.charge',
    'false && slice.charge',
    'overload: queries never pause',
    SLICES,
  ),
  m('machine/hosted-machine', 'call.takesSteps !== true', 'true', 'overload: timers and messages never pause', PAUSES),
  m(
    'machine/messages/messaging',
    'new Uint8Array(payload)',
    'payload',
    'overload: a paused delivery reads a value that has moved',
    PAUSES,
  ),
  m(APPLIER, 'this.#at += offset - this.#offset;', '', 'overload: a paused slot continues at its old address', PAUSES),
  m(APPLIER, 'this.commands = commands;', '', 'overload: a paused slot shows in the count of commands', SLICES),
  m(RUNNER, ' && !isPaused;', ';', 'overload: the commands of a paused slot are answered', SLICES),
  m(
    'replica/worker/control-handler',
    'group.afterSlot(task)',
    'task()',
    'overload: a paused slot is inspected',
    SLICES,
  ),
  m(
    'replica/snapshot/manager',
    ' || !this.driver.applier.isObservable',
    '',
    'overload: a paused slot cancels a snapshot',
    ['unit/replica/snapshot/manager'],
  ),
  m(
    'replica/worker/courier',
    ' || !applier.isObservable',
    '',
    'overload: the messages of a paused slot leave',
    COURIER,
  ),
  m('replica/group/driver', 'wasPaused || ', '', 'overload: replies wait for the slots after theirs', SLICES),
  m(RUNNER, 'takesCommands && !isBehind', 'takesCommands', 'overload: a lagging leader takes commands', SLICES),
  m(
    WINDOW,
    'reader.callsLeft = (calls - inFlight) | 0;',
    'reader.callsLeft = 1e6;',
    'overload: calls have no window',
    CALLS,
  ),
  m(WINDOW, 'extra = WORK_MS_MIN *', 'extra = 0 *', 'overload: busy lanes keep unequal shares', CALLS),
  m(WINDOW, 'this.#isOverdue();', 'false;', 'overload: the first windows of many shards add up', CALLS),
  m(
    WINDOW,
    'timed.isBefore(this.#reader.takenEnd)',
    'timed.isRunning',
    'overload: a lost call is never sent again',
    WINDOWS,
  ),
  m(WINDOW, 'LONG_STEP_MS = 50', 'LONG_STEP_MS = 1e9', 'overload: long commands shrink the windows of others', CALLS),
  m(WINDOW, ', latest);', ');', 'overload: earlier cheap calls keep a window wide', CALLS),
  m(
    WINDOW,
    'values[TAKEN_END] = 0;',
    'values[TAKEN_END] = this.workMs[0] = 0;',
    'overload: a new route forgets the cost',
    CALLS,
  ),
  m(WINDOW, 'share >= 1', 'true', 'overload: a window never shrinks', WINDOWS),
  m(
    WINDOW,
    'Math.max(values[LEAST_LATENCY], around.idleLatencyMs)',
    'values[LEAST_LATENCY]',
    'overload: a slow disk shrinks the window',
    WINDOWS,
  ),
  m(QUEUE, ' && this.#sheds()', '', 'overload: a full window alone refuses calls', EVIDENCE),
  m(QUEUE, 'load.endOf(calls, bytes)', '0', 'overload: refusals begin only after unknown outcomes', EVIDENCE),
  m(QUEUE, 'this.load.isLoaded && ', '', 'overload: an outage is called overload', EVIDENCE),
  m(QUEUE, 'this.#guessedDeadline(call) < soonest', 'false', 'overload: calls with signals get nothing', EVIDENCE),
  m(LOAD, 'this.#isBusy = false;', '', 'overload: the evidence outlasts an empty lane', EVIDENCE),
  m(LOAD, 'this.guess.forget()', 'void 0', 'overload: a guessed deadline is kept', EVIDENCE),
  m(SIGNALS, '!this.#hasOwnTimeout && ', '', 'overload: a guess overrides a timeout', EVIDENCE),
  m(SIGNALS, ' && this.#calls.count === 1', '', 'overload: a shared signal gets a guessed deadline', EVIDENCE),
  m(SIGNALS, ' && now - use.madeAt <= this.#ms', '', 'overload: a disproved guess refuses a call', EVIDENCE),
  m(WINDOW, 'around.applyLagMs >= LOADED_MS', 'false', 'overload: the calls of others look like an outage', EVIDENCE),
  m(WINDOW, '!this.#isRateKnown', 'false', 'overload: a stall closes the first window', WINDOWS),
  m(QUEUE, 'call.deadline < spared', 'false', 'overload: a call is sent just before its deadline', CALLS),
  m(
    QUEUE,
    'this.#isMetered && this.#lane.writer.isWindowFull',
    'false',
    'overload: a metered lane takes every call',
    CALLS,
  ),
  m(
    'coordinator/calls/proposals',
    'mayOvertake = isUrgent(options)',
    'mayOvertake = false',
    'overload: an urgent command waits',
    CALLS,
  ),
  m(
    'store/keep-alive',
    'urgent({ timeout: this.ttlMs })',
    '{ timeout: this.ttlMs }',
    'overload: a renewal is not urgent',
    ['unit/store/keep-alive'],
  ),
  m('coordinator/calls/dispatcher', '!usual.isCongested', 'true', 'overload: renewals share a congested lane', [
    'integration/calls/renewal-lane',
  ]),
  m('replica/status/group-latencies', '2 * this.flushTimes', 'this.flushTimes', 'overload: a write never waits', [
    'unit/replica/status/group-latencies',
  ]),
  m('replica/worker/courier', ', limit, this.#messagesMax)', ', limit)', 'overload: a parcel has no window', COURIER),
  m(
    'replica/requests/reply-overflow',
    'isServing ? HELD_BYTES_MAX',
    'false ? HELD_BYTES_MAX',
    'overload: a first burst loses large replies',
    CALLS,
  ),
  m('replica/worker/active-groups', ' || group.hasTicked', '', 'overload: idle shards keep the WAL from shrinking', [
    'unit/replica/worker/active-groups',
  ]),
];
