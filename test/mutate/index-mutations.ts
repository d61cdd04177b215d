/** Mistakes in a machine's indexes. */
import { type Mutation, m } from './mutation.ts';

const INDEXES = 'machine/indexes/indexes';
const READER = 'machine/indexes/range-reader';
const REQUEST = 'machine/kv/protocol/index-request';
const CLIENT = ['unit/client/index-reader'];
const BUILDER = 'replica/worker/index-builder';
const UNIT = ['unit/machine/indexes/'];
const PROPERTY = ['property/indexes'];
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
  m(INDEXES, '? count + BULK_WRITES', '? count', 'index: a mass expiry overruns the history', UNIT),
  m(INDEXES, "index.clear('building')", "index.state = 'building'", 'index: entries outlive a snapshot', UNIT),
  m(READER, 'return total > 0 &&', 'return false &&', 'index: a count includes expired values', UNIT),
  m(READER, 'store, count, logTimeMs)', 'store, count, 0)', 'index: a batch includes expired values', UNIT),
  m(READER, 'store, i, logTimeMs)', 'store, i, 0)', 'index: a page includes expired values', UNIT),
  m('machine/kv-port', ' && reply.length <= reply.capacity', '', 'index: long values overrun a batch', UNIT),
  m('machine/kv-port', 'batchReply: reply }', 'reply }', 'index: a batch copies values beyond its page', UNIT),
  m(READER, 'offset > 0 &&', 'false &&', 'index: an offset counts expired values', UNIT),
  m(REQUEST, 'hasHead && bytes', 'false && bytes', 'index: a cursor of another index is accepted', CLIENT),
  m(REQUEST, 'present.length === 0', 'true', 'index: a bound of the wrong type is accepted', CLIENT),
  m(READER, 'if (total <= 0)', 'if (false)', 'index: a part of the wrong type is accepted', CLIENT),
  m('client/index-reader', 'absentTypes &= ', 'absentTypes |= ', 'index: one shard decides the types', CLIENT),
  m(
    'client/store/listing',
    'this.skipped += skipped',
    'this.skipped += offset',
    'index: 0.10 ignores an offset',
    CLIENT,
  ),
  m('replica/apply/applier', 'this.#user?.indexes?.collect();', '', 'index: a migration goes unnoticed', UNIT),
  m('machine/indexes/entry-tree', 'branch.count -= right.count;', '', 'index: a split counts entries twice', PROPERTY),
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
  m('replica/worker/index-meter', 'sizes.get(name) ?? 0', '0', 'index: a restart frees its memory', WORKERS),
  m('machine/kv-port', 'this.listener.onWrites?.(count);', '', 'index: messages overrun the history', UNIT),
  m(INDEXES, 'this.#changes?.addTouched(bytes, from, to);', '', 'index: a count misses a touched expiry', UNIT),
  m(READER, 'this.#entries.expiring > 0 &&', '', 'index: a count waits for other keys', UNIT),
  m(BUILDER, 'lacksRoom ? 1', 'lacksRoom ? SLACK', 'index: a further attempt exceeds the limit', WORKERS),
  m('replica/worker/index-meter', 'gauge.fitsPending', 'true', 'index: a new one fills the state', WORKERS),
  m(
    'replica/worker/index-meter',
    ' && gauge.hasBuiltIndex(i)',
    '',
    'index: one counts before every shard has it',
    WORKERS,
  ),
];
