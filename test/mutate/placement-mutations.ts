/** Mutations of the rules for distant voters, and of the thread that keeps a slow disk from blocking a worker. */
import { type Mutation, m } from './mutation.ts';

const CORE = ['unit/paxos/preferred-leader.test'];
const VOTERS = ['unit/coordinator/workers/distant-voters.test'];
const PLACEMENT = ['unit/coordinator/workers/leader-placement.test'];
const FS_LOG = ['integration/host/slow-fs-log.test'];
const core = (find: string, replace: string, why: string): Mutation =>
  m('paxos/preferred-leader', find, replace, why, CORE);
const voters = (find: string, replace: string, why: string): Mutation =>
  m('coordinator/workers/distant-voters', find, replace, why, VOTERS);
const placement = (find: string, replace: string, why: string): Mutation =>
  m('coordinator/workers/leader-placement', find, replace, why, PLACEMENT);

export const PLACEMENT_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/quiescence',
    ' && !this.#roles.preferredLeader.isMoving',
    '',
    'an idle shard misses a returning leader (Z4)',
    ['unit/paxos/quiescence.test'],
  ),
  core('!this.#isDistant(member) && ', '', 'leadership returns to a distant voter (C5)'),
  core('!this.#catchUp.needsSnapshot(member) && ', '', 'leadership returns to a member that needs a snapshot'),
  core(' || this.#catchUp.needsSnapshot(best)', '', 'a leader hands over to a member that needs a snapshot (C10)'),
  core('this.#isDistant(self) &&', 'false &&', 'a distant leader stays (C6)'),
  core(' && this.#notices.areAvailable', '', 'a distant leader steps aside without vote notices (C6)'),
  core(' || preferred === self', '', 'a distant leader steps aside although it is preferred (C6)'),
  core('near >= 0 ? near : best', 'best', 'a distant voter succeeds a leader although a near one is fit (C7)'),
  core(
    'near >= 0 ? near : best',
    'best >= 0 && this.#isDistant(best) ? near : best',
    'a distant voter is no successor even if no other is fit (C7)',
  ),
  voters('factor * timeOf(best) < ownUs && ', '', 'a voter is distant although it is nearly as fast'),
  voters(' && timeOf(best) + gainUs <= ownUs', '', 'a voter is distant for a gain of less than 5 ms'),
  voters(
    'Math.min(measured(voter, other), measured(other, voter))',
    'measured(voter, other)',
    'a busy voter is distant',
  ),
  voters(
    '!linked.every((member) => this.#reports.has(member))',
    'false',
    'a voter is distant beside one that has not reported',
  ),
  voters(
    'wasDistant ? STAYS_DISTANT : BECOMES_DISTANT',
    'BECOMES_DISTANT',
    'a voter near the threshold is distant by turns',
  ),
  voters('this.#turn - turn > REPORT_TURNS', 'false', 'a report of a distant voter never expires'),
  placement('!== true || topology.preferredNodes', '!== true || undefined', 'distant voters override preferredNodes'),
  placement('this.#isDistantHome(shard) ?', 'false ?', 'a distant voter gives up a spread shard with lease reads'),
  placement('if (this.#topology.distant)', 'if (false)', 'a restarted worker never learns of the distant voters'),
  m(
    'storage/wal/fs-device',
    'ports.timer.isBrief',
    '!ports.timer.isSlow',
    'a flush of 60 ms blocks the worker',
    FS_LOG,
  ),
  m('storage/wal/flush-thread', 'doorbell.ring();', '', 'a finished flush waits for the next tick', FS_LOG),
];
