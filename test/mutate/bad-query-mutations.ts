/** Mutations that let one query reach several workers, or keep a read at a node that lacks its index. */
import { type Mutation, m } from './mutation.ts';

const LANE = ['unit/coordinator/calls/running-queries'];
const REMOTE = ['unit/client/repeatable-batch'];
const ROUTER = ['unit/coordinator/calls/router'];
const THREADS = ['integration/client/remote/bad-queries'];
const [READS, CLIENT] = ['replica/requests/read-queue', 'coordinator/calls/lane-client'];
const [RUNNING, BATCH] = ['coordinator/calls/running-queries', 'client/repeatable-batch'];

export const BAD_QUERY_MUTATIONS: readonly Mutation[] = [
  m(CLIENT, 'number === running || ', 'false && ', 'bad query: an abandoned query runs at the next replica', LANE),
  m(READS, '=== TYPE_SKIPPED_QUERY', '=== -1', 'bad query: the next replica runs it again', LANE),

  m(READS, 'isUsers && !this.#mark()', 'isUsers && !this.#mark() && false', 'bad query: the old replica goes on', LANE),
  m(READS, ' && !isMarked(this.#words, offset >> 2, length)', '', 'bad query: a read of the store is blamed', LANE),
  m(READS, 'clearQueryMark(this.laneServer.completions.words);', '', 'bad query: its mark outlasts the answer', LANE),
  m(
    READS,
    'FOR_LEASE && queries.hasUserCode',
    'FOR_LEASE && false',
    'bad query: it runs again after the lease has expired',
    ['unit/replica/requests/read-queue'],
  ),
  m(READS, 'if (!this.#driver.checkLease()) {', 'if (false) {', "a user's query needs no lease", [
    'unit/replica/requests/read-queue',
  ]),
  m('coordinator/calls/left-query', 'isMarked && !hasEnded', 'isMarked', 'bad query: its crash is not reported', LANE),
  m(RUNNING, 'status === REPLY_QUERY_SKIPPED', 'false', 'bad query: one that has not begun fails at a move', LANE),
  m(RUNNING, ' && !isPersistent(options)', '', 'bad query: a subscription times out and repeats it', LANE),
  m(RUNNING, 'this.#pending.deadlineOf(number)', 'Infinity', 'bad query: a short timeout precedes the notice', LANE),
  m('coordinator/calls/router', 'return isUp ? epoch : 0;', 'return 1;', 'bad query: a crash goes unseen', ROUTER),
  m(BATCH, ' && !this.#running.has(i)', '', 'bad query: a client copies it to another node', REMOTE),
  m(
    BATCH,
    'isPersistent ? request.heardAtMs',
    'false ? request.heardAtMs',
    'bad query: a remote subscription repeats it',
    REMOTE,
  ),
  m('client/http-client', '/read` && {', '/none` && {', 'bad query: plain HTTP has no notices', THREADS),
  m(BATCH, 'throw new NotReady(node.url);', 'throw stillRunning(node.url, 0);', 'a build demotes its node', REMOTE),
  m('client/transport', ', lacksIndex: this.#lacksIndex', '', 'a read stays at a building node', REMOTE),
  m('client/transport', " && this.machine?.kind !== 'raw'", '', 'a raw reply is taken for a build', REMOTE),
];
