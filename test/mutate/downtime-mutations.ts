/** Mutations of the downtime that timers, jobs and rate limits count, and of what a late timer sees. */
import { type Mutation, m } from './mutation.ts';

const DOWNTIME = 'machine/kv/downtime';
const ORDER = 'machine/kv/timer-order';
const SIDECAR = 'machine/hosting/sidecar';
const KV = ['unit/machine/kv/downtime.test'];
const SERVICE = 'replica/group/last-service';
const KEEPER = ['unit/replica/worker/time-keeper.test'];
const STALLED = 'replica/group/stalled-time';
const STALLS = ['sim/nodes/handlers/stalls.test'];
const READINGS = ['unit/replica/group/stalled-time.test'];
const LATE = ['unit/machine/late-timers.test'];

export const DOWNTIME_MUTATIONS: readonly Mutation[] = [
  m(
    'replica/apply/applier',
    'hasOneClock = this.version.rules >= ONE_CLOCK_FROM',
    'hasOneClock = true',
    'one clock: an old log counts it',
    LATE,
  ),
  m('replica/apply/applier', 'this.#logTime[0] = 1;', ';', 'one clock: an outage at log time 0 ends nothing', LATE),
  m(DOWNTIME, 'keepsTimers && order.isValue(block)', 'false', 'one clock: a value ends before its timer', LATE),
  m(DOWNTIME, 'isDelayOfJob(keyOfBlock(store, block)) &&', '', "one clock: a job's claim ends early", KV),
  m(DOWNTIME, ' - US_PER_MS * ms', '', 'one clock: a rate limiter does not refill', KV),
  m(DOWNTIME, 'offset < before - JITTER_MS', 'false', 'one clock: a held value returns', LATE),
  m(ORDER, 'store.keyLength(last)) < 0', 'store.keyLength(last)) < -1e9', 'one clock: a newer timer overtakes', LATE),
  m('machine/timers', ' || order.isCatchingUp', '', "one clock: a command precedes an outage's timers", LATE),
  m(SIDECAR, 'this.awaitsTimers(call) ?', 'false ?', 'one clock: a command overtakes delayed timers', LATE),
  m(SIDECAR, 'records.order.showsHeld = true;', '', 'one clock: a timer finds an unconverted value', LATE),
  m('machine/kv/records', 'return areDatesHeld ?', 'return false ?', 'one clock: a held value hides a lock', LATE),
  m(
    SERVICE,
    'message[LAST_SERVICE_AGE] > 0',
    'false',
    'downtime: a node that has just started trusts its clock',
    KEEPER,
  ),
  m('machine/kv/records', 'logTimeMs === 0 &&', 'false &&', 'one clock: a held value blocks an index', LATE),
  m('machine/kv/overdue-timers', 'end < 0 ||', 'false &&', 'one clock: a migration revives a value', LATE),
  m(
    'replica/requests/date-guard',
    'applier.awaitsTimers(bytes, offset, length)',
    'false',
    'one clock: a read precedes a timer',
    ['unit/replica/requests/date-guard.test'],
  ),
  m(SERVICE, ' && this.#state.commitWatermark > this.#calendarSlot', '', 'downtime: a lost calendar hides it', KEEPER),
  m(SERVICE, 'this.#markHeartbeat(message);', ';', "downtime: a new leader's heartbeat hides it", KEEPER),
  m(SERVICE, '!this.#isKnown ||', '', 'downtime: a restarted follower trusts its clock', KEEPER),
  m(SERVICE, ' && message[ACCEPT_FLAGS] < PRECEDES_CALENDAR', '', 'downtime: a short leadership hides it', KEEPER),
  m(
    'replica/worker/time-keeper',
    '!needsTime && this.#openingEnd < 0',
    'false',
    'downtime: it precedes a new level',
    KEEPER,
  ),
  m('replica/worker/open-wal', 'data.servedAtMs !== undefined', 'false', 'downtime: a resharding trusts a clock', [
    'sim/nodes/handlers/unequal-clocks.test',
  ]),
  m('replica/worker/open-wal', 'performance.now() - data.servedAtMs', '0', 'stall: a pause is no downtime', STALLS),
  m('replica/group/driver', 'this.stalledTime.onFrame(message);', '', 'stall: full disks are no downtime', STALLS),
  m('replica/worker/time-keeper', 'openingMs > STALL_MS', 'false', 'stall: a slow opening is no downtime', STALLS),
  m('replica/worker/time-keeper', 'downMs < CHECKPOINT_MS ||', 'true ||', 'stall: recovered slots count twice', STALLS),
  m(STALLED, ' -= readDowntime(words, offset, length)', ' -= 0', 'stall: an opening counts twice', READINGS),
  m(STALLED, 'this.#isFinal || ', '', 'stall: an earlier outage shortens a new TTL', READINGS),
  m(STALLED, ' || isOutdated', '', 'stall: a late frame counts an outage again', READINGS),
  m(STALLED, 'applier.version.rules < RULES_15', 'false', 'stall: a node of 0.14 gets the frame', READINGS),
];
