/** Mistakes in a machine's indexes. */
import { type Mutation, m } from './mutation.ts';

const INDEXES = 'machine/indexes/indexes';
const ANSWER = 'machine/indexes/answer';
const BUILDER = 'replica/worker/index-builder';
const UNIT = ['unit/machine/indexes/'];
const PROPERTY = ['property/indexes'];
const WORKERS = ['unit/replica/worker/index-builder'];

export const INDEX_MUTATIONS: readonly Mutation[] = [
  m(INDEXES, "index?.state === 'complete'", 'index !== undefined', 'index: a build gives partial answers', UNIT),
  m(INDEXES, '?.collect() === false', '?.collect() === 0', 'index: a gap in the history is ignored', UNIT),
  m(INDEXES, 'SCANNED_PER_CHANGE = 2', 'SCANNED_PER_CHANGE = 0', 'index: writes outrun a build', UNIT),
  m(INDEXES, '? count + BULK_WRITES', '? count', 'index: a mass expiry overruns the history', UNIT),
  m(INDEXES, "index.clear('building')", "index.state = 'building'", 'index: entries outlive a snapshot', UNIT),
  m(ANSWER, 'return total === 0 ||', 'return true ||', 'index: a count includes expired values', UNIT),
  m(ANSWER, 'at), logTimeMs)', 'at), 0)', 'index: a page includes expired values', UNIT),
  m('replica/apply/applier', 'this.#user?.indexes?.collect();', '', 'index: a migration goes unnoticed', UNIT),
  m('machine/indexes/entry-tree', 'branch.count -= right.count;', '', 'index: a split counts entries twice', PROPERTY),
  m(
    'machine/indexes/record',
    'hasSameKey(words, at, record) {',
    'hasSameKey(words, at, record) { return true;',
    'index: keys with one hash are confused',
    PROPERTY,
  ),
  m(BUILDER, 'other.bytes - one.bytes', 'one.bytes - other.bytes', 'index: the smallest one gives way', WORKERS),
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
