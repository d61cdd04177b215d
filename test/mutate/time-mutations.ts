/** Mutations of log time, of the calendar, and of the reads that wait for one (S19). */
import { type Mutation, m } from './mutation.ts';

const KEEPER = 'replica/worker/time-keeper';
const GUARD = 'replica/requests/date-guard';
const KEEPER_TESTS = [`unit/${KEEPER}.test`];
const GUARD_TESTS = [`unit/${GUARD}.test`];
const HEADER_TESTS = ['unit/replica/apply/batch-header.test'];

export const TIME_MUTATIONS: readonly Mutation[] = [
  m(
    'machine/kv/machine',
    'calendarOffset === 0 ? calendarMs :',
    'calendarMs !== 0 ? calendarMs :',
    'the history ages by two calendars',
    ['unit/machine/kv/history'],
  ),
  m(
    'replica/apply/applier',
    'this.#logTime[0], this.#stampMs[0]',
    'this.#logTime[0], this.#command.calendarMs ?? 0',
    "the history's date depends on the member's machine",
    ['unit/replica/apply/history-date'],
  ),
  m('replica/apply/applier', 'termOf(tag) !== this.term', 'false', "a deposed leader's batch moves log time", [
    'sim/log-time.test',
  ]),
  m('replica/apply/applier', 'this.term = termOfImage(value);', '', 'a restore forgets the term', HEADER_TESTS),
  m(
    'replica/apply/applier',
    'this.fruitfulBatches += 1;',
    ';',
    'a mass expiry slows to one batch a second',
    KEEPER_TESTS,
  ),
  m(
    KEEPER,
    ' || driver.appliedWatermark < this.#openingEnd',
    '',
    'a leader is open before it has applied its opening',
    KEEPER_TESTS,
  ),
  m(
    KEEPER,
    'hasTerms ? -1 : replica.recoveryEnd',
    'hasTerms ? -1 : 0',
    'a lagging leader proposes void commands',
    KEEPER_TESTS,
  ),
  m(
    KEEPER,
    '[ADVANCED];\n        this.#readClock();',
    '[ADVANCED];',
    'a batch has a time from before its commands',
    KEEPER_TESTS,
  ),
  m(
    KEEPER,
    'this.#ms[PROPOSED] = this.#ms[NOW];\n        this.#propose(offset',
    'this.#propose(offset',
    'a migration runs at an outdated log time',
    KEEPER_TESTS,
  ),
  m(KEEPER, ' || this.admitsCommands())', ' || true)', 'a switch meets an outdated calendar', KEEPER_TESTS),
  m(KEEPER, '<= CALENDAR_ERROR_MS', '<= Infinity', 'a command meets an outdated calendar', KEEPER_TESTS),
  m(KEEPER, ' || offset < ms[OFFSET] - CALENDAR_ERROR_MS', '', 'dates pass by a clock that was set back', KEEPER_TESTS),
  m(KEEPER, '!owesCheckpoint && ', '', 'a full window keeps out all checkpoints', KEEPER_TESTS),
  m(KEEPER, ' replica.holdReads();', '', "a new leader's reads precede its calendar", KEEPER_TESTS),
  m(KEEPER, 'replica.quiescence.discountProposal(idleTicks);', '', 'checkpoints keep a shard awake', KEEPER_TESTS),
  m(KEEPER, 'due - ms[NOW] < NEAR_MS', 'false', 'a quiesced shard fires late', KEEPER_TESTS),
  m(KEEPER, 'this.#driver.replica.quiescence.wake();', '', 'quiesced followers miss a silent leader', KEEPER_TESTS),
  m('replica/worker/scheduler', 'this.#activeGroups.wakeDue();', '', 'a quiet shard logs no checkpoint', KEEPER_TESTS),
  m(
    'replica/worker/version-switcher',
    ' && includesRules(this.#raisedTo, rules)',
    '',
    'a leader raises the rules only once',
    KEEPER_TESTS,
  ),
  m(
    'replica/worker/group-runner',
    'this.#switcher?.awaitsTerms !== true',
    'true',
    'the first commands have no term',
    KEEPER_TESTS,
  ),
  m(
    GUARD,
    'this.judgesEach || !this.#sawOverdueKey()',
    'true',
    'a read returns a key long after its date',
    GUARD_TESTS,
  ),
  m(
    GUARD,
    'calendarEnd > this.#firstFreshSlot',
    'false',
    'a read at a node with a wrong clock never ends',
    GUARD_TESTS,
  ),
  m('replica/requests/read-queue', 'this.#dates?.beginRun();', '', "a read runs twice for another's key", GUARD_TESTS),
  m(GUARD, 'Date(this.#driver.clockLeadMs)', 'Date()', 'a wrong clock delays every read of a TTL', GUARD_TESTS),
  m('replica/group/driver', 'this.clockLeadMs > 0', 'false', 'a corrected clock still excuses a TTL', GUARD_TESTS),
  m('machine/kv/records', 'earliest[1] = expiry;', ';', 'the kv machine reports no TTL', [
    'unit/machine/kv/earliest-date.test',
  ]),
  m(GUARD, '< WAIT_MS_MAX', '< Infinity', 'an overdue read blocks its lane while nothing can be logged', GUARD_TESTS),
  m('machine/kv/records', 'earliest[0] = date;', ';', 'the kv machine reports no date', [
    'unit/machine/kv/earliest-date.test',
  ]),
  m(
    'coordinator/calls/local-reads',
    'isOverdue(reader.date, Date.now())',
    'false',
    'the calling thread returns a key long after its date',
    ['unit/coordinator/calls/local-lease-reads'],
  ),
  m(
    KEEPER,
    'applier.term > 0 &&',
    'false &&',
    'the first write after a change of leader takes two rounds',
    KEEPER_TESTS,
  ),
];
