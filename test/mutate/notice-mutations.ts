/** Mutations of vote notices and of overlapping reads. */
import { type Mutation, m, SIM } from './mutation.ts';

const CORE = ['unit/paxos/vote-notices.test'];
const MODEL = ['model/exhaustive/notices.test'];
const DRIVER = ['unit/replica/group/vote-notices.test'];
const QUEUE = ['unit/replica/requests/read-queue.test'];
const INDEX = ['unit/paxos/read-index.test'];
const NODES = ['sim/nodes/membership/vote-notices.test'];

const notices = (find: string, replace: string, why: string, killers = CORE, searches: readonly string[] = []) =>
  m('paxos/vote-notices', find, replace, `notices: ${why}`, killers, searches);
const learner = (find: string, replace: string, why: string, killers = CORE) =>
  m('paxos/learner', find, replace, `notices: ${why}`, killers);
const driver = (find: string, replace: string, why: string) =>
  m('replica/group/driver', find, replace, `notices: ${why}`, DRIVER);
const queue = (find: string, replace: string, why: string) =>
  m('replica/requests/read-queue', find, replace, `overlap: ${why}`, QUEUE);

export const NOTICE_MUTATIONS: readonly Mutation[] = [
  m(
    'paxos/proposer',
    'return this.#ownVoteCursor;',
    'return this.#state.window.nextSlot;',
    'notices: a vote that is not durable is announced (P26)',
    CORE,
  ),
  learner(
    ' && state.window.voteSequence[i] <= state.persistedSequence',
    '',
    'a follower counts its vote before it is durable (L9)',
    MODEL,
  ),
  learner('state.heardVoted = 0;', '', 'a notice counts for the votes of the next ballot (L9)'),
  learner('notice[M_BALLOT] !== state.heardBallot || ', '', 'a notice counts for the votes of an earlier ballot (L8)'),
  learner("state.voting !== 'trusted' || ", '', 'an unverified follower learns from two votes (L8)'),
  learner('state.distrusted >>> from', '0', 'a follower in doubt learns from two votes (L8)'),
  learner(' || !state.isQuorumWith(from)', '', 'a standby, or one of five voters, learns from two votes (L8)'),
  m('paxos/inputs', 'state.heardVoted = 0;', ';', 'notices: a notice outlasts a doubt (N10)', CORE),
  m(
    'paxos/replica',
    'state.heardVoted > state.commitWatermark',
    'false',
    "notices: a follower's flush teaches it nothing (L9)",
    CORE,
  ),
  m(
    'paxos/replica',
    'const end = this.#proposer.readFloor;',
    'const end = this.#proposer.recoveryEnd;',
    'notices: reads do not wait for announced slots (S29)',
    MODEL,
    SIM,
  ),
  notices(
    ' || !proposer.isOpen',
    ' || state.role !== LEADER',
    'a leader that is leaving or ending the epoch announces votes (P27)',
  ),
  notices("state.voting !== 'trusted' || ", '', 'an unverified leader announces votes (P27)'),
  notices(' || commitWatermark < proposer.recoveryEnd', '', 'a leader announces recovered slots (P27)'),
  notices(' && holders === 0', '', 'a slot is learned without the holder of a grant (P27)'),
  notices('voters & ~state.distrusted', 'voters', 'a diverged member gets a notice (P27)'),
  notices(' || state.roundTripsUs[from] < FAR_US', '', 'a follower on the same host gets notices (P24)'),
  notices(' && !isBurdened', '', 'a follower with a full disk asks for notices (L10)'),
  notices(
    'forward[FORWARD_NOTICE_BALLOT] !== state.promisedBallot || ',
    '',
    'a follower that has not asked gets notices (P24)',
  ),
  notices(
    'forward[M_COMMIT] + state.timing.windowSlotsMax',
    'Infinity',
    'a follower that cannot vote counts as fit (P24)',
  ),
  notices(' || now - this.#requestedMs >= NOTICE_REQUEST_MS', '', 'a request never expires (P25)'),
  notices('this.#troubledMs = now;', ';', 'reads wait for more slots although a vote is overdue (P25)'),
  notices(' && !this.#isRecent(this.#leasedMs)', '', 'lease reads wait for announced slots (P25)'),
  m(
    'paxos/replica',
    'message[READ_INDEX_GRANT] === GRANT_ASK || ',
    '',
    'notices: a request for a grant never finds a closed index (P25)',
    CORE,
  ),
  m(
    'paxos/replica',
    'this.notices.hasLostVote(response[M_COMMIT])',
    'false',
    'notices: a slot whose vote was lost is not fetched at once (P28)',
    CORE,
  ),
  m(
    'paxos/follower-heartbeat',
    'this.learnCommit(message);',
    '',
    'notices: a follower with a slow disk misses the commit',
    CORE,
  ),
  driver('this.divergence.isInDoubt ? -1 : ', '', 'a leader in doubt announces votes (P27)'),
  driver('this.#sender.diverged | ', '', 'an outvoted member gets notices (P27)'),
  driver(' | this.history.differing', '', 'a member with another log gets notices (P27)'),
  driver('this.replica.state.noticeMembers !== 0', 'false', 'a lease read since the last tick goes unnoticed (P25)'),
  m(
    'replica/group/frame-sender',
    ' & ~state.noticeMembers',
    '',
    "notices: a caller's node is not woken for its vote",
    DRIVER,
  ),
  m('replica/requests/forwarding', 'replica.notices.requestBallot', '0', 'notices: no follower asks', NODES),
  queue('replica.notices.onLeaseRead();', '', 'a lease read at the worker pauses no notice'),
  queue('later.first.serial <= reads.answered(this.#mode)', 'true', 'a later batch uses an earlier answer (X15)'),
  queue('this.#batch.takeConfirmation(next);', '', 'a later batch uses an earlier round (X15)'),
  queue('reads.spacingUs === 0 || ', '', 'batches overlap on one host'),
  queue('heardBallot !== this.#batch.ballot || ', '', "a read waits for a former leader's open slots"),
  queue(
    ' || tick - this.#stuckTick > timing.electionTimeoutTicks',
    '',
    'a read behind a relay waits for open slots forever',
  ),
  m('paxos/read-index', ' && this.spacingUs === 0', '', 'overlap: a request waits for the one before it (X13)', INDEX),
  m(
    'paxos/read-index',
    'this.#commitBallot(this.#firstUnannounced)',
    'this.#commitBallot(this.#unannounced)',
    'overlap: an open index hides the commit of earlier ones (X10)',
    INDEX,
  ),
  m('paxos/read-spacing', 'roundTripUs < FAR_US', 'false', 'overlap: requests overlap on one host (X14)', [
    'unit/paxos/read-spacing.test',
  ]),
  m(
    'paxos/grant-holder',
    'this.hasAsked && this.#serial > answered',
    'false',
    'overlap: every request asks for a grant, so none is taken (O6)',
    ['unit/paxos/grant-holder.test'],
  ),
];
