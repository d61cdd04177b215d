/** Mistakes in kinds, in `onMessage` and in transactions across keys. */
import { type Mutation, m } from './mutation.ts';

const MACHINE = 'machine/store-backed/store-machine';
const WRITES = 'machine/store-backed/store-transaction';
const CONTEXT = 'machine/definition/call-context';
const GATE = 'machine/hosting/command-gate';
const CALLS = 'machine-calls/atomic-calls';
const ROLLOUT = 'coordinator/rollout/machine-rollout';
const KINDS = ['unit/machine/combine-machines'];
const CHANGES = ['unit/coordinator/rollout/kind-changes'];
const ATOMIC = ['unit/machine/store-backed/atomic'];
const LEVEL = [`unit/${ROLLOUT}`];

export const KIND_MUTATIONS: readonly Mutation[] = [
  m('api/kinds', 'since <= version &&', '', 'kinds: a new kind applies before the switch', KINDS),
  m('api/kinds', 'version < until', 'true', 'kinds: a removed kind stays', KINDS),
  m(MACHINE, 'this.#selectKind(timer.route,', 'void (timer.route,', 'kinds: a timer runs in the last kind', KINDS),
  m(
    'machine/store-backed/message-results',
    'send(sender, result)',
    'result',
    'kinds: an old log loses the reply of onMessage',
    ['unit/machine/messages/scopes'],
  ),
  m(
    MACHINE,
    'handler = this.applierOf(value, command)',
    'handler = this.applierOf(value, command) ?? messageHandlerOf(this.context.definition, value)',
    'kinds: a caller reaches onMessage',
    KINDS,
  ),
  m(
    'coordinator/rollout/kind-changes',
    'prefixesOf(kinds, stored.version)',
    'prefixesOf(kinds)',
    'kinds: they are not compared at the active version',
    CHANGES,
  ),
  m(
    'api/machine-identity',
    'differInKinds(one, other, active)',
    'false',
    'kinds: an empty node joins with others',
    CHANGES,
  ),
];

export const ATOMIC_MUTATIONS: readonly Mutation[] = [
  m('api/transactions-option', 'shards === 1 ||', 'true ||', 'atomic call: the machine opens on several shards', [
    'unit/open/shard-count',
  ]),
  m('config/validate', '!shards.isChosen', 'true', 'shards: a default in loaded settings counts as given', [
    'unit/open/shard-count',
  ]),
  m('open/shard-count', '!isOpen(config) ||', 'true ||', 'shards: a node rejoins with the default count', [
    'integration/open/default-shards',
  ]),
  m(MACHINE, 'this.#options.shards !== 1', 'false', 'atomic call: one of several shards applies it', ATOMIC),
  m(
    WRITES,
    'continueAt(bytes, from, to) {',
    'continueAt(bytes, from, to) { const { entry } = this; this.prepare(); this.commit(); this.entry = entry; this.#isWritable = true;',
    'atomic call: each entry commits alone',
    ATOMIC,
  ),
  m(
    MACHINE,
    'this.#moveTo(bytes, from, to, undefined,',
    'this.messages.staged.commit(call); this.#moveTo(bytes, from, to, undefined,',
    'atomic call: a refused one sends its messages',
    ATOMIC,
  ),
  m(
    CONTEXT,
    'this.#isContinued = true;',
    'this.#isContinued = true; this.timerChanges.discard();',
    'atomic call: only the last entry sets timers',
    ATOMIC,
  ),
  m(
    'machine/store-backed/route-table',
    'routes[i].hasKey(bytes, from, to)',
    'false',
    'atomic call: two entries of a key do not share their writes',
    ATOMIC,
  ),
  m(CONTEXT, 'this.#isContinued = true;', '', 'atomic call: all entries draw the same numbers', ATOMIC),
  m(
    CALLS,
    'this.#receiver, this.#routeOf(entries), entries',
    'this.#receiver, entries[0]?.[0] ?? ATOMIC_KEY, entries',
    'atomic call: the first key owns the id',
    ATOMIC,
  ),
  m(
    MACHINE,
    'NOTHING);\n        reply.isRetryable = true;',
    'NOTHING);',
    'atomic call: an early one uses up its id',
    ATOMIC,
  ),
  m(GATE, 'this.#admitOne(entry, isCommand, to)', 'entry', 'atomic call: remote entries bypass the schema', ATOMIC),
  m(GATE, 'answers.every(', 'answers.some(', 'atomic call: one entry lets the others grow a full state', ATOMIC),
  m(MACHINE, 'allowsTransactions(command.rules)', 'true', 'atomic call: it is applied before its level', ATOMIC),
  m(
    ROLLOUT,
    'wants === TRANSACTION_RULES',
    'true',
    'atomic call: the first node with the option closes the way back',
    LEVEL,
  ),
  m(ROLLOUT, '= this.#isEarlyTransaction(command)', '= false', 'atomic call: it does not wait for its level', LEVEL),
  m(
    'replica/worker/version-switcher',
    'Math.min(agreed, TERMS_FROM)',
    'agreed',
    'atomic call: its level is logged without a term',
    ['unit/replica/worker/version-switcher'],
  ),
  m(
    MACHINE,
    'allowsTransactions(command.rules)',
    'allowsTransactions(command.rules) && this.definition.transactions',
    'atomic call: a replay needs the option',
    ATOMIC,
  ),
  m(MACHINE, 'entry === ENTRIES_MAX', 'false', 'atomic call: a replica takes any number of entries', ATOMIC),
];
