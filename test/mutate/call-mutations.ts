/** Mistakes in calls between keys, in the indexes of queries, and in the subscriptions to both. */
import { type Mutation, m } from './mutation.ts';

const NESTED = 'machine/store-backed/nested-calls';
const TABLE = 'machine/store-backed/route-table';
const ROUTE = 'machine/store-backed/route-writes';
const MACHINE = 'machine/store-backed/store-machine';
const INDEXES = 'machine/indexes/query-indexes';
const RULES = [`unit/${NESTED}`];
const TREES = ['property/nested-calls'];
const QUERIES = [`unit/${INDEXES}`];
const LIVE = ['integration/machines/calls.test'];
const BANK = ['sim/nodes/transactions/call-bank'];

export const NESTED_CALL_MUTATIONS: readonly Mutation[] = [
  m(NESTED, 'table.rollBack(writes);', '', 'nested call: a throw keeps its writes', RULES, BANK),
  m(NESTED, 'table.rollBack(writes);', 'table.rollBack(0);', "nested call: a throw takes its caller's writes", TREES),
  m(NESTED, 'context.timerChanges.truncate(timers);', '', 'nested call: a throw keeps its timers', RULES),
  m(NESTED, 'staged.truncate(messages);', '', 'nested call: a throw keeps its messages and jobs', RULES),
  m(
    NESTED,
    'staged.truncate(messages);',
    'staged.truncate(messages); staged.refusal = undefined;',
    'nested call: catching hides a full backlog',
    RULES,
  ),
  m(TABLE, 'route.restore(replaced);', ';', 'nested call: a throw keeps a replaced write', TREES),
  m(TABLE, 'isNeededFor(outer, replaced)', 'false', 'nested call: a throw keeps the writes of its own calls', RULES),
  m(TABLE, 'route.count > 0 || ', '', 'nested call: a return drops the writes', RULES),
  m(ROUTE, 'this.#puts?.set(name, false);', '', 'nested call: a list shows a discarded write', RULES),
  m(
    MACHINE,
    'this.#nested.reportCaughtBug();\n        const',
    'const',
    'nested call: a caught bug is not reported',
    RULES,
  ),
  m(NESTED, 'this.#callers.lastIndexOf(key, depth) >= 0', 'false', 'nested call: a running handler is called', RULES),
  m(NESTED, 'lastIndexOf(key, depth)', 'lastIndexOf(key)', 'nested call: an ended handler counts as running', RULES),
  m(NESTED, 'depth < CALL_DEPTH_MAX', 'depth <= CALL_DEPTH_MAX', 'nested call: the depth is one too great', RULES),
  m(NESTED, ' && this.#host.shards === 1', '', 'nested call: it reaches a key of another shard', RULES),
  m(
    NESTED,
    'allowsTransactions(outer.rules)',
    'allowsTransactions(outer.rules) && this.#hasOption',
    'nested call: a replay needs the option',
    RULES,
  ),
  m(
    NESTED,
    'allowsTransactions(outer.rules)',
    'allowsTransactions(outer.rules) || this.#hasOption',
    'nested call: the first node with the option diverges',
    RULES,
  ),
  m(MACHINE, '!isDisabled(failure.error)', 'true', 'nested call: an early timer is lost', RULES),
  m(
    'machine-calls/query-follower',
    'answer[0] === TYPED_INDEX_PENDING',
    'false',
    'nested call: a build ends a subscription',
    LIVE,
  ),
  m(INDEXES, 'this.#obstacle ??= { name, status };', '', 'nested call: catching hides an unfinished index', QUERIES),
  m(INDEXES, 'this.#listed = 0;\n        if', 'if', 'nested call: queries share their limit of entries', QUERIES),
  m(INDEXES, '++this.#listed > LISTED_ENTRIES_MAX', 'false', 'nested call: a query lists without limit', QUERIES),
  m(INDEXES, 'count === EXPIRING', 'false', 'nested call: a count ignores expired values', QUERIES),
  m(
    'machine-calls/index-wait',
    'reply[0] !== pending',
    'true',
    'nested call: a query waits for an index only once',
    QUERIES,
  ),
  m(
    NESTED,
    'this.readSet?.addKey(key);',
    '',
    'nested call: a subscription misses the keys that it reads',
    QUERIES,
    BANK,
  ),
  m(INDEXES, 'readSet?.addRange(', 'void (', 'nested call: a subscription misses an index', QUERIES, BANK),
  m(
    'machine-calls/query-follower',
    'keys.map(rangeOfTag)',
    "[rangeOfTagPrefix('')]",
    'nested call: unread keys wake a subscription',
    LIVE,
  ),
  m('store/tag-changes', 'lastBelow[i] = at', ';', "nested call: the changes of an index's kind are dropped", [
    'unit/store/tag-changes',
  ]),
];
