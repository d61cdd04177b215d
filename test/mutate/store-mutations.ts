/** Mutations of the deadlines and the local reads of updates and transactions. */
import { type Mutation, m } from './mutation.ts';

const DEADLINES = ['unit/store/attempts.test'];
const LAGGING = ['unit/store/local-start.test'];
const NODES = ['integration/client/local-start.test'];
const UPDATE = 'store/update';
const CHAIN = 'store/update-chain';
const READS = 'store/transaction-reads';

export const STORE_MUTATIONS: readonly Mutation[] = [
  m(CHAIN, 'this.#progress?.noteServed();', '', 'a moving queue of updates times out', DEADLINES),
  m('store/transaction-turns', 'if (isServed)', 'if (false)', 'a moving queue of transactions times out', DEADLINES),
  m('store/turn-queue', 'limits.deadline > deadline', 'false', 'a queue ignores a moved deadline', DEADLINES),
  m('store/attempts', ' && !this.#hasOwnTimeout', '', 'a moving queue extends an explicit timeout', DEADLINES),
  m(
    'store/queue-progress',
    'this.served <= ROUNDS_MAX * this.length',
    'true',
    'a starving call never leaves its queue',
    DEADLINES,
  ),
  m(UPDATE, 'isFirst && this.#store', 'false && this.#store', 'no update starts from a local read', LAGGING),
  m(UPDATE, 'this.#endsLocalWrite() && !isTurnTaken', 'false', 'a conflict with a local read is a lost race', LAGGING),
  m(UPDATE, ' && !isTurnTaken', '', 'a turn that follows a local read goes unnoticed', LAGGING),
  m(UPDATE, 'stored.revision === local.revision', 'true', 'a local read confirms a throw', LAGGING),
  m(UPDATE, 'REFUSALS.includes(code)', 'false', 'a local read confirms a refused write', LAGGING),
  m(UPDATE, 'REFUSALS.includes(code)', 'true', 'an unknown outcome is repeated after a local read', LAGGING),
  m(UPDATE, 'if (!base.isLocal)', '', 'later updates overtake one that began with a local read', LAGGING),
  m(UPDATE, 'revision === this.#localRevision', 'true', 'any read confirms a local read', LAGGING),
  m(
    UPDATE,
    'revision === this.#localRevision',
    'false',
    'later updates wait for the write after a local read',
    LAGGING,
  ),
  m(CHAIN, 'if (this.tip?.isLocal)', 'if (false)', 'a failed update passes its local read on', LAGGING),
  m(READS, 'this.checks.length > 0 && ', '', 'a transaction begins with a local read', LAGGING),
  m(READS, 'expiresAt <= Date.now()', 'false', 'a local read returns a key whose date has passed', LAGGING),
  m(
    'coordinator/calls/router',
    '[CLIENT_CUT_OFF_WORD] !== 1',
    '[CLIENT_CUT_OFF_WORD] !== 2',
    'a leader without links starts from a local read',
    NODES,
  ),
  m('coordinator/calls/dispatcher', 'return hasLane && ', 'return ', 'a local read takes one of the last lanes', NODES),
];
