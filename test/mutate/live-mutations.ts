/** Mistakes in the subscriptions that follow ranges of indexes, and in the queue of their queries. */
import { type Mutation, m } from './mutation.ts';

const QUERY = 'machine/indexes/query-indexes';
const INDEXES = 'machine/indexes/indexes';
const HISTORY = 'machine/indexes/entry-history';
const TREE = 'machine/indexes/entry-tree';
const CHANGES = 'store/entry-changes';
const FOLLOWER = 'machine-calls/query-follower';
const RUNS = 'machine-calls/query-runs';
const NODES = ['sim/nodes/queries/live-queries'];
const UNIT = ['unit/machine/indexes/entry-history'];
const FALLBACK = ['unit/store/entry-changes'];
const QUEUE = ['unit/machine-calls/query-runs'];

export const LIVE_MUTATIONS: readonly Mutation[] = [
  m(QUERY, 'entries.length === request.limit', 'entries.length === 1', 'live: a range ends at its first entry', NODES),
  m(QUERY, 'entries.length === request.limit', 'false', 'live: a full page follows its whole range', NODES),
  m(QUERY, 'length + 1).fill(0, length)', 'length)', 'live: a page misses its last entry', NODES),
  m(
    'machine/store-backed/read-set',
    'encode([stored([...this.#keys]),',
    'encode([[],',
    'live: a page misses the keys that it joins',
    NODES,
  ),
  m('machine/definition/call-context', ' || this.readsTime;', ';', 'live: a range ends at an old log time', UNIT),
  m(
    'machine/environment/determinism',
    'sources.withGlobals(work)',
    'work()',
    'live: a range ends at an old date',
    UNIT,
  ),
  m(TREE, 'this.onEntry?.(words, at);', '', 'live: the old entry is not recorded', NODES),
  m(TREE, 'this.onEntry?.(record, 0);', '', 'live: the new entry is not recorded', NODES),
  m(HISTORY, ' || readNumbers(id, 1)[0] !== this.id', '', 'live: any history vouches for an answer', UNIT),
  m(
    INDEXES,
    "index.clear('building');\n        this.#endHistory();",
    "index.clear('building');",
    'live: a history outlasts a snapshot',
    NODES,
  ),
  m(
    INDEXES,
    "'building');\n        this.#endHistory();\n        if (!isSuspended)",
    "'building');\n        if (!isSuspended)",
    'live: a history outlasts a dropped index',
    UNIT,
  ),
  m(
    'machine/store-backed/store-machine',
    'this.indexes?.onVersionSwitch();',
    '',
    'live: a history outlasts a version',
    UNIT,
  ),
  m(HISTORY, '< this.#changes.floor', '< 0', 'live: a gap in the history is ignored', UNIT),
  m(HISTORY, 'this.#changes.floor > this.usedAt', 'false', 'live: an unused history goes on', UNIT),
  m(HISTORY, 'this.#changes.forgetThrough(this.#periodRevision);', '', 'live: a quiet history grows', UNIT),
  m('replica/status/store-meter', 'user?.indexes?.historyBytes ?? 0', '0', 'live: the history is not counted', UNIT),
  m(
    CHANGES,
    'const pages = [await read(place)];',
    'return read(place); const pages = [];',
    'live: a cursor from one history is used in the other',
    FALLBACK,
  ),
  m('store/entry-filter', 'lengths[i] <= keyLength', 'lengths[i] < keyLength', 'live: an entry is dropped', [
    'unit/store/tag-changes',
  ]),
  m(CHANGES, 'if (isPassing(error))', 'if (error !== UNKNOWN)', 'live: a refused query ends a subscription', FALLBACK),
  m(
    FOLLOWER,
    'return active.join(waiter)',
    'return this.#active.delete(this.#id), this.join(waiter)',
    'live: no run is shared',
    NODES,
  ),
  m(FOLLOWER, 'number > this.#served || ', '', 'live: a query joins a run that was sent', [
    'unit/machine-calls/subscription',
  ]),
  m(RUNS, 'isRemote ? Number', 'true ? Number', 'live: subscriptions starve at a node', NODES),
  m(RUNS, 'isRemote ? Number', 'false ? Number', 'live: a distant client waits for its window', NODES),
  m(RUNS, 'run.askedAt < this.#answered', 'false', 'live: each window costs a round trip between nodes', NODES),
  m(RUNS, 'run.askedAt < this.#answered', 'this.#answered > 0', 'live: an earlier answer confirms a run', QUEUE),
  m('client/read-queue', 'refusal ?? ', '', 'live: refused reads leave the window open', ['unit/client/read-queue']),
  m(RUNS, ' || this.#repeating.size > 0', '', 'live: a refused run is overtaken', QUEUE),
  m(RUNS, ' && this.#answers > answersBefore', '', 'live: a hopeless run holds up the queue', QUEUE),
  m(RUNS, 'if (!isConfirmed)', '', 'live: a local read confirms a run', QUEUE),
];
