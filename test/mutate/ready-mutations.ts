/** Mutations of the ready groups, the ticks in turns, the polled lanes and the order of a replay. */
import { type Mutation, m } from './mutation.ts';

const SCHEDULER = 'replica/worker/scheduler';
const RUNNER = 'replica/worker/group-runner';
const TURN = 'replica/worker/tick-turn';
const LANE = 'replica/requests/lane-server';
const POLLED = 'coordinator/calls/polled-lanes';
const READY = ['unit/replica/worker/ready-groups'];
const SILENT = ['property/silent-ticks'];
const REPLAY = ['unit/replica/worker/replay-order'];
const [ORDER, SEVERAL] = ['api/reply-order', ['unit/coordinator/calls/several-lanes']];
const POLLS = ['unit/coordinator/calls/polled-lanes'];

export const READY_MUTATIONS: readonly Mutation[] = [
  m('replica/worker/active-groups', 'group.hasWork()', 'true', 'visits: every active group is ready', READY),
  m('rings/wakeup-bitmap', 'if (bits !== 0)', 'if (false)', 'visits: only the first ring is heard', READY),
  m('replica/group/driver', 'this.onAppended(this.groupId);', '', 'visits: a durable vote is not counted', READY),
  m(RUNNER, 'commitWatermark !== this.#seenCommit || ', '', 'visits: a commit wakes no group', READY),
  m(LANE, '!this.isActive || reader.available() !== 0', '!this.isActive', 'visits: a held leader rests', READY),
  m(LANE, 'index < 0 || this.#next[0] <= sessions.last[index]', 'index < 0', 'visits: replies wait for a tick', READY),
  m('replica/group/driver', 'if (replica.isLeader)', 'if (false)', 'visits: a read renews a shorter lease', READY),
  m(RUNNER, 'this.#time.isDueSoon', 'false', 'visits: an expiry waits for a tick', READY),
  m(RUNNER, 'this.#hasWorked = led > 0', 'this.#hasWorked = false', 'visits: an opening waits for a tick', READY),
  m(RUNNER, 'this.#time.awaitsRoom', 'false', 'visits: an opening without room waits for a tick', READY),
  m(TURN, 'this.#owed += 1;', '', 'visits: ticks that were put off are lost', READY),
  m(TURN, 'this.hasApplied && this.mayWait', 'false', 'visits: a busy group is reported at every tick', READY),
  m(TURN, 'this.hasApplied && this.mayWait', 'this.mayWait', 'visits: a stalled group waits for its turns', READY),
  m(TURN, 'this.hasApplied && this.mayWait', 'this.hasApplied', 'visits: a busy leader delays an expiry', READY),
  m(SCHEDULER, '!isRoutine(kind)', 'true', 'visits: every heartbeat causes a visit', READY),
  m(RUNNER, 'if (!this.#hasNewLeadership())', 'if (true)', 'visits: a leadership is always new', READY),
  m(RUNNER, 'this.#time.mayBecomeDue', 'false', 'visits: an expiry waits for a turn', READY),
  m(SCHEDULER, 'this.#guarded(interrupt, group);', '', 'visits: a suspicion overtakes earlier ticks', READY),
  m(TURN, ' || this.unreported > this.skipped + 1', '', 'visits: a late worker omits reports', READY),
  m('paxos/election', 'this.#deadline - tick - 1', 'this.#deadline - tick', 'visits: an election is late', SILENT),
  m('paxos/election', 'heartbeatTicks - tick - 1', 'heartbeatTicks - tick', 'visits: a heartbeat is late', SILENT),
  m('paxos/replica', 'state.holders !== 0 || this.grant.hasAsked || ', '', 'visits: a grant ends late', SILENT),
  m(POLLED, 'isFull || lane.hasNews', 'lane.hasNews', 'visits: the calls of a silent lane never time out', POLLS),
  m(POLLED, 'replyOrder.end()', 'void 0', 'replies: a kept promise never resolves', SEVERAL),
  m(ORDER, ' || distance <= this.#lastOfLane', '', "replies: tickets reorder a lane's promises", SEVERAL),
  m(ORDER, ' || this.#kept[at] !== undefined', '', 'replies: an equal ticket loses a promise', SEVERAL),
  m(ORDER, 'receiver.keepsOrder !== true', 'false', 'replies: a batch overtakes the calls before it', SEVERAL),
  m('replica/worker/replay-order', ' && nextPosition() < end', '', 'visits: each shard reads the whole log', REPLAY),
];
