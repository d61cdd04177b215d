/** Mutations of the merge of old shards through scratch files (resharding/build). */
import { type Mutation, m } from './mutation.ts';

const KV = 'resharding/build/kv-repartition';
const SPILLED = ['unit/resharding/build/spilled-records'];
const GOLDEN = ['unit/resharding/build/golden-shards'];
const MEMORY = ['unit/resharding/build/streamed-memory'];

export const STREAMED_MERGE_MUTATIONS: readonly Mutation[] = [
  m(KV, 'if (target === UNROUTED) {', 'if (true) {', 'merge: every record is held in memory', MEMORY),
  m(
    KV,
    'this.#spillTarget(this.#deletedPlacement,',
    'this.#spillTarget(this.#placement,',
    'merge: a deleted key counts as a stray',
    SPILLED,
  ),
  m(KV, 'owner.changed.has(this.#chunks, words, at)', 'true', "merge: a shard deletes another's key", SPILLED),
  m(
    KV,
    'throw inTwoShards(keyOfRecord(words, at), source, place.source);',
    ';',
    'merge: a patch drops a key that is in two shards',
    SPILLED,
  ),
  m(KV, 'counted === keys', 'true', 'merge: incomplete changes are accepted', SPILLED),
  m(KV, 'this.#runs.remove(shard);', '', 'merge: the scratch files stay until the end', SPILLED),
  m(
    'resharding/build/block-file',
    '(crc32(bytes) | 0) !== this.#header[1]',
    'false',
    'merge: a damaged scratch file reaches the new shards',
    SPILLED,
  ),
  m(
    'resharding/build/record-runs',
    '[this.#block, this.#previous] = [this.#previous, this.#block];',
    'this.#block.words.fill(0);',
    'merge: a record is overwritten while it is in use',
    GOLDEN,
  ),
  m(
    'resharding/build/generation-writer',
    'this.#scratch.delete();',
    '',
    'merge: the scratch folder is installed with the shards',
    MEMORY,
  ),
];
