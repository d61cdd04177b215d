/** Mutations of how the log opens, fills, recycles and recovers under disk failures and power cuts. */
import { type Mutation, m } from './mutation.ts';

const CUTS = ['power-cuts'];
const HOST = ['unit/replica/worker/scheduler-log'];

export const LOG_MUTATIONS: readonly Mutation[] = [
  m(
    'storage/wal/recovery',
    'header.cut <= base ? header.incarnation : 0',
    'header.cut > base ? header.incarnation : 0',
    'a corrupt segment header is reported as new damage at every later start (S12)',
    ['unit/storage/wal/recovery-history'],
  ),
  m('storage/wal/recovery', 'header.base === base &&', '', 'a recycled segment is accepted with its old header (S11)', [
    'unit/storage/wal/recovery',
    ...CUTS,
  ]),
  m(
    'storage/wal/recovery',
    'if (this.#unreadable >= 0)',
    'if (false)',
    'an unreadable block is discarded as if it were a torn write (S11)',
    ['unit/storage/wal/recovery'],
  ),
  m(
    'storage/wal/recovery',
    'this.#serial = view.serial + 1;',
    'this.#serial = 0;',
    'a missing segment is not detected (S11)',
    ['unit/storage/wal/recovery'],
  ),
  m(
    'storage/wal/headers',
    'return readPair(words, index + layout.SUBMISSION_POSITION_WORD) === position;',
    'return true;',
    'stale submissions in a recycled segment are recovered (S11)',
    ['unit/storage/wal', ...CUTS],
  ),
  m(
    'storage/wal/writer',
    'this.#numbers[DURABLE] = this.#queue.segmentAt(entry) * LOG_SEGMENT_BYTES + end;',
    'this.#numbers[DURABLE] = this.appendedPosition;',
    'bytes count as durable before the device has confirmed them (S1)',
    ['unit/storage/wal/writer', ...CUTS],
  ),
  m(
    'storage/wal/writer',
    'if (this.#opener.isFull && this.#offset > this.#aheadOffset * LAST_VALUES)\n            return -1;',
    '',
    'a full disk accepts values until no space is left for promises (S14)',
    ['unit/storage/wal/writer'],
  ),
  m(
    'storage/wal/writer',
    'if (segment > this.#opener.openedSegment && !this.#opener.ensure(segment * LOG_SEGMENT_BYTES))\n            return false;',
    '',
    'a submission goes to a segment that is not open',
    ['unit/storage/wal/writer'],
  ),
  m(
    'storage/wal/segment-opener',
    'this.#waitTicks = SPACE_RETRY_TICKS;',
    '',
    'a full disk is retried in every event loop iteration',
    ['unit/storage/wal/segment-opener'],
  ),
  m('storage/wal/segment-opener', 'this.#numbers[GENERATION] += 1;', '', 'two segments get the same generation (S14)', [
    'unit/storage/wal/segment-opener',
    ...CUTS,
  ]),
  m(
    'replica/worker/scheduler',
    'this.#watch.fail();',
    '',
    'after a log failure, the leader is replaced only by an election timeout',
    HOST,
  ),
  m(
    'replica/worker/wal-health',
    'this.#become(this.#log.isFull ? LOG_FULL : isSlow ? LOG_SLOW : LOG_HEALTHY);',
    'this.#become(isSlow ? LOG_SLOW : LOG_HEALTHY);',
    'a leader with a full disk keeps leading',
    HOST,
  ),
  m('replica/worker/wal-health', '&& this.#isOutrun()', '', 'every slow fsync transfers the leadership', [
    'unit/replica/worker/wal-health',
  ]),
  m(
    'paxos/leader-heartbeat',
    'this.#lastRound[m] >= round',
    'this.#lastRound[m] > 0',
    'a response to an old heartbeat round confirms a newer round (S20)',
    ['unit/paxos/leader-heartbeat'],
  ),
  m(
    'paxos/catch-up',
    'if (isRetry && commit > state.commitWatermark)',
    'if (false)',
    'catch-up keeps asking a member that is permanently down',
    ['unit/paxos/catch-up'],
  ),
  m(
    'paxos/catch-up',
    'Math.min(first + size, limit,',
    'Math.min(limit,',
    'catch-up requests all missing slots at once',
    ['unit/paxos/catch-up', 'property/catch-up'],
  ),
  m(
    'replica/group/driver',
    'this.applier.version.switchSlot === slot',
    'false',
    'a new member repeats a migration with later code (K12)',
    ['sim/nodes/cases'],
  ),
  m(
    'replica/group/driver',
    'this.applier.version.active > 0',
    'false',
    'a new member repeats a migration of restarted peers with later code (K12)',
    ['sim/nodes/cases'],
  ),
  m(
    'replica/snapshot/manager',
    'driver.replica.inputs.setSwitchEnd(watermark);',
    '',
    'after a restart, a short lag costs a whole snapshot (K12)',
    ['sim/nodes/cases'],
  ),
  m(
    'replica/group/history-guard',
    'writeSlot(words, word + FRAME_COMMIT_WORD, chain.end);',
    ';',
    'forwarded commands pass between logs that differ (T20)',
    ['unit/replica/group/history-guard'],
  ),
  m(
    'paxos/leader-heartbeat',
    'configuration.quorums.voters & ~this.#burdened',
    'configuration.quorums.voters',
    'leadership is transferred endlessly if every disk is full',
    ['unit/paxos/leader-heartbeat', ...HOST],
  ),
  m(
    'coordinator/calls/router',
    'logState !== LOG_FULL)\n            return undefined;',
    'logState !== LOG_FULL || true)\n            return undefined;',
    'commands wait on a full disk instead of failing with an error',
    ['unit/coordinator/calls/router'],
  ),
  m(
    'coordinator/workers/supervised-task',
    "if (message.kind === 'progress' || message.kind === 'starting')\n                    timer.refresh();",
    '',
    'a long recovery times out although it reports progress',
    ['integration/workers/supervisor'],
  ),
];
