/** Mistakes in a machine's indexes. */
import { type Mutation, m } from './mutation.ts';

const INDEXES = 'machine/indexes/indexes';
const READER = 'machine/indexes/range-reader';
const TREE = 'machine/indexes/entry-tree';
const STORE = 'machine/store-backed/store-machine';
const REQUEST = 'wire/kv/index-request';
const CLIENT = ['unit/machine-calls/index-reader'];
const BUILDER = 'replica/worker/index-builder';
const UNIT = ['unit/machine/indexes/'];
const PROPERTY = ['property/indexes'];
const SHARD = 'machine/indexes/shard-index';
const BULK = 'machine/indexes/bulk-load';
const TOURNAMENT = 'machine/indexes/tournament';
const SCAN = 'machine/indexes/key-scan';
const BUILDS = ['property/index-build'];
const WORKERS = ['unit/replica/worker/index-builder'];

export const INDEX_MUTATIONS: readonly Mutation[] = [
  m(
    INDEXES,
    "isCurrent = index.state === 'complete'",
    'isCurrent = true',
    'index: a build gives partial answers',
    UNIT,
  ),
  m(INDEXES, '?.collect() === false', '?.collect() === 0', 'index: a gap in the history is ignored', UNIT),
  m(INDEXES, 'SCANNED_PER_CHANGE = 2', 'SCANNED_PER_CHANGE = 0', 'index: writes outrun a build', UNIT),
  m(INDEXES, '? WRITES_PER_COLLECTION', '? count + BULK_WRITES', 'index: a mass expiry overruns the history', UNIT),
  m(INDEXES, "index.clear('building')", "index.state = 'building'", 'index: entries outlive a snapshot', UNIT),
  m(READER, 'return total > 0 &&', 'return false &&', 'index: a count includes expired values', UNIT),
  m(READER, 'store, i, logTimeMs)', 'store, i, 0)', 'index: a page includes expired values', UNIT),
  m(READER, 'offset > 0 &&', 'false &&', 'index: an offset counts expired values', UNIT),
  m(REQUEST, 'hasHead && bytes', 'false && bytes', 'index: a cursor of another index is accepted', CLIENT),
  m(REQUEST, 'present.length === 0', 'true', 'index: a bound of the wrong type is accepted', CLIENT),
  m(READER, 'if (total <= 0)', 'if (false)', 'index: a part of the wrong type is accepted', CLIENT),
  m('machine-calls/index-reader', 'absentTypes &= ', 'absentTypes |= ', 'index: one shard decides the types', CLIENT),
  m(
    'machine-calls/index-reader',
    '+= wordAt(reply, 4 * SKIPPED_WORD)',
    '+= this.#request.offset',
    'index: 0.10 ignores an offset',
    CLIENT,
  ),
  m(INDEXES, 'this.#changes?.add(stored.words, 0, stored.length)', '', 'index: a migration goes unnoticed', UNIT),
  m(INDEXES, '.bytes > MIGRATED_BYTES_MAX', '.bytes < 0', 'index: a migration queues keys without a limit', UNIT),
  m(STORE, 'this.indexes?.beginMigration();', '', 'index: a migration queues the keys of other values', UNIT),
  m('machine/kv-port', 'count = request.words[2];', 'count = 0;', 'index: a migration overruns the history', UNIT),
  m('machine/kv/history', '=== OPENING_BRACE', '!== 0', 'index: keys without a tag cause a build', UNIT),
  m('machine/kv/history', '=== OPENING_BRACE', '=== 0', 'index: lost keys with a tag go unnoticed', UNIT),
  m(TREE, 'branch.count -= right.count;', '', 'index: a split counts entries twice', PROPERTY),
  m(
    'machine/indexes/record',
    'hasSameKey(words, at, record) {',
    'hasSameKey(words, at, record) { return true;',
    'index: keys with one hash are confused',
    PROPERTY,
  ),
  m(
    BUILDER,
    'other.pending - one.pending',
    'one.pending - other.pending',
    'index: the smallest one gives way',
    WORKERS,
  ),
  m(BUILDER, 'other.pending - one.pending ||', '', 'index: a new one displaces a recorded one', WORKERS),
  m('replica/status/index-meter', 'sizes.get(name) ?? 0', '0', 'index: a restart frees its memory', WORKERS),
  m(INDEXES, 'this.#changes?.addTouched(bytes, from, to);', '', 'index: a count misses a touched expiry', UNIT),
  m(
    READER,
    'return this.#entries.hasDue(',
    'return true || this.#entries.hasDue(',
    'index: a count waits for other keys',
    UNIT,
  ),
  m(
    READER,
    'isReverse ? first + total - offset : first',
    '0 * first - offset',
    'index: an offset checks no entry',
    UNIT,
  ),
  m(TREE, 'leaf.noteDue(due);', '', 'index: a shortened expiry goes unnoticed', UNIT),
  m(TREE, 'due: branch.due', 'due: NEVER_DUE', 'index: a split forgets the expiry', PROPERTY),
  m('machine/kv-port', 'expiry < 0 ? 0', 'expiry < 0 ? -expiry', 'index: a date passes for a log time', UNIT),
  m('machine/indexes/place-entry', 'bulk?.mark(record);', '', 'index build: a write leaves an outdated entry', BUILDS),
  m(SHARD, "this.clear('building');", '', 'index build: a repeated scan adds entries twice', BUILDS),
  m(
    SHARD,
    'close();\n        this.entries = new EntryTree();',
    'close();',
    'index build: a dropped one keeps memory',
    UNIT,
  ),
  m(SHARD, "if (this.state === 'building')", '', 'index build: it completes a dropped index', UNIT),
  m(SHARD, ', this.#onBadPart)', ')', 'index: one bad part hides the others', UNIT),
  m(
    SHARD,
    'this.#faultEnd = 0;',
    'this.#faultEnd = 0; return this.#writeDraft(partition, [null]);',
    'index: a by that throws lists the value',
    UNIT,
  ),
  m(SHARD, '|| this.isIncomplete', '', 'index: a repaired value still counts', UNIT),
  m(BULK, 'return isOutdated;', 'return false;', 'index build: a false mark loses an entry', BUILDS),
  m(BULK, 'SORTED_WORD_BYTES = 6', 'SORTED_WORD_BYTES = 0', 'index build: waiting entries count no memory', UNIT),
  m(
    TREE,
    'leaf.next.low, 0, words, at) <= 0',
    'leaf.next.low, 0, words, at) === 0',
    'index build: a load overruns a leaf',
    BUILDS,
  ),
  m(TREE, 'LOADED_WORDS_MAX = (7', 'LOADED_WORDS_MAX = (4', 'index build: leaves stay half empty', UNIT),
  m('machine/indexes/runs', 'positions[i] = at;', 'positions[i] = 0;', 'index build: a merge repeats records', BUILDS),
  m(INDEXES, 'this.#build?.scan.forgetValues()', '', 'index build: an old value replaces a new one', BUILDS),
  m('machine/indexes/leaf-table', 'this.#deferredEnd > 0', 'false', 'index build: a write misses a loaded key', BUILDS),
  m('machine/indexes/leaf-table', 'this.#deferred !== NO_WORDS', 'false', 'index build: a write shrinks a table', UNIT),
  m(SCAN, 'isWhole && reply', 'reply', 'index build: the scan copies all long values', UNIT),
  m(SCAN, 'this.#left === KEYS_PER_PAGE ||', '', 'index build: the scan looks up short values', UNIT),
  m(TOURNAMENT, '? entryLength(words, at) : 0', '? 0 : 0', 'index build: trailing zeros do not sort', BUILDS),
  m(TOURNAMENT, 'LENGTH_OFFSET + 1 -', 'LENGTH_OFFSET + 2 -', 'index build: a tie skips a word', BUILDS),
  m(BUILDER, 'lacksRoom ? 1', 'lacksRoom ? SLACK', 'index: a further attempt exceeds the limit', WORKERS),
  m('replica/status/index-meter', 'gauge.fitsPending', 'true', 'index: a new one fills the state', WORKERS),
  m(
    'replica/status/index-meter',
    ' && gauge.hasBuiltIndex(i)',
    '',
    'index: one counts before every shard has it',
    WORKERS,
  ),
];
