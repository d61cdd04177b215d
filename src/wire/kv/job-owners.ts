/**
 * How the job of a partitioned machine names its partition, from OWNED_JOBS_FROM on. It has two keys beside those of
 * store/recipes/queue, which the kv machine deletes with its `job/` key (machine/kv/job-groups):
 *
 *   parked │ 0 │ hash of the tag, 3 bytes │ its `job/` key  ─▶ tag │ id      the owner entry
 *   from/<place>                                            ─▶ those four bytes, which lead to the owner entry
 *
 * An owner entry has no expiry, and so never returns. As a parked key, it follows its queue in a resharding, and precedes
 * all other keys of its job in a backup. A restore deletes a partition's jobs with a *purge*, which is first a message to
 * each shard, and then a record there until its last step (machine/kv/job-purges):
 *
 *   message   `from` is the tag, and `extra` the doubles of its scope
 *   record    PURGE │ tag │ the revision and the shard that wrote it ─▶ last revision, layouts │ scope │ the next owner entry
 *
 *   UNOWNED_JOBS   a query: the first key       reply: DONE │ the number of jobs │ the next key, if any
 */
import { routeHashOf } from '../../api/routing.ts';
import { encodeUtf8, readUtf8 } from '../../base/utf8.ts';
import { type Item, item } from './encode.ts';
import { RESERVED_BYTES, SEQUENCE_BYTES } from './layout.ts';
import { encodeNumbers, readNumbers } from './message-format.ts';
import { hasPrefix } from './partition-format.ts';
import { LOG_ORDER } from './queue-jobs.ts';
import { parkedKey, reservedKey } from './reserved-keys.ts';
import { RESERVED_PURGE } from './reserved-kinds.ts';

export const OP_UNOWNED_JOBS = 19;

const NOTHING = new Uint8Array(0);
const NEWLINE = 0x0a;
/** The prefix of the keys of all queues, as in `recipeKeys` of store/keyspace. */
export const QUEUES = Uint8Array.of(...reservedKey(0, 0).subarray(0, -1), ...encodeUtf8('queue\0'));
export const PURGES = reservedKey(RESERVED_PURGE, 0);
export const PARKED_BYTES = parkedKey(0, NOTHING).length;
/** The prefix of all owner entries. */
export const OWNER_ENTRIES = parkedKey(0, NOTHING).subarray(0, RESERVED_BYTES + 1);

export const queueKey = (queue: string, key: string): Uint8Array =>
  Buffer.concat([QUEUES, encodeUtf8(`${queue}\0${key}`)]);

export interface JobKey {
  queue: string;
  /** Such as `wait`. */
  kind: string;
  place: string;
}

/** Splits the key of a job that begins at `key[at]`. Returns undefined for any other key, and for `id/` and `line/`. */
export function readJobKey(key: Uint8Array, at = 0): JobKey | undefined {
  if (!hasPrefix(key, QUEUES, at)) return undefined;
  const parts = /^([^\0]+)\0([a-z]{3,})\/(r[0-9a-f]+)$/.exec(readUtf8(key, at + QUEUES.length));
  if (parts?.[3].length !== LOG_ORDER.length + SEQUENCE_BYTES) return undefined;
  return { queue: parts[1], kind: parts[2], place: parts[3] };
}

/** Returns the revision at which a job was added. */
export const revisionOfPlace = (place: string): number => Number.parseInt(place.slice(LOG_ORDER.length), 16);

/** Returns the prefix of a partition's owner entries, which a few other partitions may share. */
export function ownerPrefix(tag: Uint8Array): Uint8Array {
  const [prefix, hash] = [parkedKey(0, NOTHING), routeHashOf(readUtf8(tag))];
  prefix.set([hash >> 8, hash >> 16, hash >> 24], OWNER_ENTRIES.length);
  return prefix;
}

export const ownerKey = (tag: Uint8Array, queue: string, place: string): Uint8Array =>
  Buffer.concat([ownerPrefix(tag), queueKey(queue, `job/${place}`)]);

/** Returns the operations that give an owner to the job that their transaction adds. */
export function ownJob(tag: Uint8Array, queue: string, id: string): Item[] {
  const key = ownerKey(tag, queue, LOG_ORDER);
  return [
    item.append(key, Buffer.concat([tag, encodeUtf8(id)])),
    item.append(queueKey(queue, `from/${LOG_ORDER}`), key.subarray(RESERVED_BYTES, PARKED_BYTES)),
  ];
}

/** Tests the value of a `wait/`, `failed/` or `group/` key. The ids that `queue.add` generates are UUIDs. */
export const isOfMachine = (state: Uint8Array): boolean =>
  /(^|\0)\{"id":"[0-9a-z]+-\d+-\d+","isAuto":true/.test(readUtf8(state));

/**
 * The queues that a purge concerns: those that are in its shard in each layout through which its message has passed. A
 * resharding copies it to other shards, where the remaining queues may already have the partition's later jobs.
 */
export type Scope = readonly (readonly [shard: number, shards: number])[];

const DOUBLE_BYTES = Float64Array.BYTES_PER_ELEMENT;
const LAYOUT_BYTES = 2 * DOUBLE_BYTES;

export const isInScope = (queue: string, scope: Scope): boolean =>
  scope.every(([shard, shards]) => (routeHashOf(queue) >>> 0) % shards === shard);

export const encodeScope = (scope: Scope): Uint8Array => encodeNumbers(...scope.flat());

export const readScope = (bytes: Uint8Array): Scope =>
  Array.from(
    { length: bytes.length / LAYOUT_BYTES },
    (_, at) => readNumbers(bytes, 2, at * LAYOUT_BYTES) as [number, number],
  );

export interface Purge {
  scope: Scope;
  /** The jobs that were added after this revision stay. */
  lastRevision: number;
  next: Uint8Array;
}

export const encodePurge = ({ scope, lastRevision, next }: Purge): Uint8Array =>
  Buffer.concat([encodeNumbers(lastRevision, scope.length), encodeScope(scope), next]);

export function readPurge(value: Uint8Array): Purge {
  const [lastRevision, layouts] = readNumbers(value, 2);
  const [scopeAt, nextAt] = [2 * DOUBLE_BYTES, 2 * DOUBLE_BYTES + layouts * LAYOUT_BYTES];
  return {
    scope: readScope(value.subarray(scopeAt, nextAt)),
    lastRevision,
    next: new Uint8Array(value.subarray(nextAt)),
  };
}

export const isPurged = ({ queue, place }: Omit<JobKey, 'kind'>, { scope, lastRevision }: Purge): boolean =>
  revisionOfPlace(place) <= lastRevision && isInScope(queue, scope);

/** A job of a backup. It is stored as the JSON of its other fields, a newline and its payload. */
export interface RestoredJob {
  id: string;
  payload: Uint8Array;
  group?: string | undefined;
  /** The values of its `wait/` and `failed/` keys, if it has them. */
  waiting?: string | undefined;
  failure?: string | undefined;
}

export const encodeRestoredJob = ({ id, group, waiting, failure, payload }: RestoredJob): Uint8Array =>
  Buffer.concat([encodeUtf8(`${JSON.stringify({ id, group, waiting, failure })}\n`), payload]);

/** Returns undefined if the record is damaged. */
export function readRestoredJob(bytes: Uint8Array): RestoredJob | undefined {
  const end = Math.max(0, bytes.indexOf(NEWLINE));
  try {
    const { id, group, waiting, failure } = JSON.parse(readUtf8(bytes, 0, end));
    const isSound = [id, group ?? '', waiting ?? '', failure ?? ''].every((field) => typeof field === 'string');
    return isSound ? { id, group, waiting, failure, payload: bytes.subarray(end + 1) } : undefined;
  } catch {
    return undefined;
  }
}
