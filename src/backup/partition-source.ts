/**
 * Reads one partition of a backup as the entries of a restore (wire/kv/restore-format). Log times mean nothing in
 * another shard, so each end becomes a date. Only ids keep the log time that they have left.
 */

import { setImmediate as turn } from 'node:timers/promises';
import { abortedUnsent } from '../api/deadline.ts';
import { machineLabel } from '../api/machine-identity.ts';
import { routeHashOf, shardOf } from '../api/routing.ts';
import { wordAt } from '../base/bits.ts';
import { encodeUtf8 } from '../base/utf8.ts';
import { isWithin, ownGeneration } from '../machine/messages/generations.ts';
import { isIdRecord, routeOfId } from '../resharding/build/record-merge.ts';
import { endDateOf, endsAtDate, endsWithLease, NO_EXPIRY } from '../wire/kv/expiry.ts';
import { isRequestRecord, ONCE_ID_BYTES, PARKED_TIMER, RESERVED_BYTES } from '../wire/kv/layout.ts';
import { asOrdinaryKey } from '../wire/kv/logged-ids.ts';
import {
  channelKey,
  isAfter,
  messageKeyKind,
  numberOfKey,
  type Position,
  RecordReader,
  readCursor,
  readMessage,
  readNumbers,
  viewOf,
} from '../wire/kv/message-format.ts';
import { hasPrefix, partitionKey } from '../wire/kv/partition-format.ts';
import { parkedKey, readRoutedKey, reservedKey, timerKey } from '../wire/kv/reserved-keys.ts';
import {
  RESERVED_DEFERRED,
  RESERVED_DELIVERED,
  RESERVED_DUE,
  RESERVED_FAILED,
  RESERVED_GENERATION,
  RESERVED_MESSAGE,
  RESERVED_PARTITION_ID,
  RESERVED_PIECE,
  RESERVED_RESTORE,
} from '../wire/kv/reserved-kinds.ts';
import {
  AT_DATE,
  ENTRY_FAILED,
  ENTRY_ID,
  ENTRY_JOB,
  ENTRY_MESSAGE,
  ENTRY_TIMER,
  ENTRY_VALUE,
  type Entry,
  type PartitionSource,
  type RestoreTarget,
} from '../wire/kv/restore-format.ts';
import { noBackup } from './format.ts';
import type { CallerMachine } from './migrated-image.ts';
import { PackedEntries } from './packed-entries.ts';
import { PartitionJobs } from './partition-jobs.ts';
import { BackupReader } from './reader.ts';
import { type BackupRecord, type BackupShard, openShard, readShards } from './records.ts';

export type { CallerMachine };

export interface StoredPartition extends PartitionSource {
  /** Returns the partition at the target's version. It reads the file in place of `entries`. */
  migrate(machine: CallerMachine, target: RestoreTarget, signal: AbortSignal): Promise<PartitionSource>;
}

/** The event loop runs after this many bytes of records. */
const TURN_BYTES = 1 << 18;
const NOTHING = new Uint8Array(0);
const EARLIER_IDS = reservedKey(0, 0);
const PARKED_TIMERS = parkedKey(PARKED_TIMER, NOTHING);

/** `tag` is the partition's name in braces. */
export async function openPartition(file: string, tag: string, signal?: AbortSignal): Promise<StoredPartition> {
  const reader = new BackupReader(file);
  const shards = readShards(reader);
  const cleanup = new DisposableStack();
  const close = (): void => {
    cleanup.dispose();
    shards.return(undefined);
    reader.close();
  };
  try {
    const { head } = reader;
    const wanted = shardOf(tag, { shards: head.shards, byTag: true });
    const jobs = new PartitionJobs(tag, wanted);
    const offsetOf = ({ store, logTimeMs }: BackupShard): number =>
      // A store of 0.13 may have no calendar.
      Math.round(store?.calendarOffset || Date.parse(head.stateAt ?? head.madeAt) - logTimeMs);
    // A queue can be in any shard, so all records pass through `jobs`.
    const withJobs = (shard: BackupShard): BackupShard => ({ ...shard, records: jobs.passing(shard, offsetOf(shard)) });
    for (;;) {
      const shard = withJobs(shards.next().value as BackupShard);
      const { machine = { kind: 'kv', version: 0 } } = shard;
      if (machine.kind !== 'partitioned')
        throw noBackup(`${file} holds ${machineLabel(machine)}, which has no partitions. Nothing was changed.`);
      if (shard.shard === wanted) {
        const offsetMs = offsetOf(shard);
        const momentMs = shard.logTimeMs + offsetMs;
        const partition = new PartitionReader(shard, tag, offsetMs);
        return {
          machine: { ...machine, version: machine.convertedTo ?? machine.version },
          momentMs,
          // A backup of 0.13 may have been made long after its moment, and then only the shard's last batch tells that.
          stateAt: new Date(head.stateAt ?? momentMs),
          entries: partition.entries(),
          *jobs() {
            for (const later of shards) yield* turnsIn(withJobs(later));
            yield* jobs.entries();
          },
          unownedJobs: () => jobs.unowned,
          async migrate(machine, target, signal) {
            const { migratePartition } = await import('./partition-migration.ts');
            const place = { shard: wanted, shards: head.shards, slot: routeHashOf(tag) >>> 0, momentMs };
            const task = { ...place, machine, target, signal, cleanup };
            const image = await migratePartition(shard, (record) => partition.mayNeed(record), task);
            const migrated = { shard: wanted, ...openShard(reader, image) };
            return {
              ...this,
              machine: target.machine,
              hadValues: partition.hasValues,
              entries: new PartitionReader(migrated, tag, offsetMs).entries(),
            };
          },
          [Symbol.dispose]: close,
        };
      }
      for (const _turn of turnsIn(shard)) {
        await turn();
        if (signal?.aborted === true) throw abortedUnsent();
      }
    }
  } catch (error) {
    close();
    throw error;
  }
}

/** Yields undefined between the records whenever the event loop should run. */
function* paced(records: Iterable<BackupRecord>): Generator<BackupRecord | undefined> {
  let bytes = 0;
  for (const record of records) {
    yield record;
    bytes += record.words.byteLength;
    if (bytes < TURN_BYTES) continue;
    bytes = 0;
    yield undefined;
  }
}

/** Reads a shard, and yields whenever the event loop should run. */
const turnsIn = ({ records }: BackupShard): Iterable<undefined> =>
  paced(records).filter((record) => record === undefined);

/** A key with a lease belongs to a running client, which has lost it since. */
const hasLease = ({ expiry }: BackupRecord): boolean => endsWithLease(expiry);

/** Turns the records of one shard into the entries of a partition. */
export class PartitionReader {
  /** True once `mayNeed` has met a value of the partition. */
  hasValues = false;
  readonly #shard: BackupShard;
  readonly #tag: Uint8Array;
  readonly #route: number;
  readonly #offsetMs: number;
  readonly #packed = new PackedEntries();
  /** The partition's keys, or the prefixes of its keys, of these kinds. */
  readonly #keys: Record<'ids' | 'generation' | 'restore' | 'pieces' | 'cursor', Uint8Array>;
  /** The earliest end so far. */
  #firstEndMs: number;
  /** What can be judged only after later records. */
  readonly #due: Entry[] = [];
  readonly #deferred: RecordReader[] = [];
  readonly #sent: { number: number; message: RecordReader }[] = [];
  #cursor: Position = { number: 0, atMs: 0 };
  #generation: number | undefined;

  constructor(shard: BackupShard, tag: string, offsetMs: number) {
    this.#shard = shard;
    this.#tag = encodeUtf8(tag);
    this.#route = routeHashOf(tag);
    this.#offsetMs = offsetMs;
    this.#firstEndMs = shard.logTimeMs + offsetMs;
    this.#keys = {
      ids: partitionKey(RESERVED_PARTITION_ID, this.#tag),
      generation: partitionKey(RESERVED_GENERATION, this.#tag),
      restore: partitionKey(RESERVED_RESTORE, this.#tag),
      pieces: partitionKey(RESERVED_PIECE, this.#tag),
      cursor: channelKey(RESERVED_DELIVERED, shard.shard),
    };
  }

  *entries(): Generator<Entry | undefined> {
    for (const record of paced(this.#shard.records)) {
      if (record === undefined) yield undefined;
      else if (hasPrefix(record.key, this.#tag)) {
        if (!hasLease(record)) yield this.#ending(ENTRY_VALUE, record.key, record);
      } else if (record.key[0] === EARLIER_IDS[0]) yield* this.#readReserved(record);
    }
    // The timers that were due come before everything that was held for them, and keep their order.
    for (const timer of this.#due.toReversed())
      timer.timeMs = this.#firstEndMs = Math.max(1, Math.min(timer.timeMs, this.#firstEndMs - 1));
    yield* this.#due;
    yield* this.#messages();
  }

  /** True for all records from which the partition's entries are made, and for no value of another partition. */
  mayNeed(record: BackupRecord): boolean {
    const { key } = record;
    if (hasLease(record)) return false;
    const isValue = hasPrefix(key, this.#tag);
    this.hasValues ||= isValue;
    if (key[0] !== EARLIER_IDS[0]) return isValue;
    const hasTag = Buffer.from(key.buffer, key.byteOffset, key.length).indexOf(this.#tag) >= 0;
    return hasTag || messageKeyKind(key) !== 0 || this.#isEarlierId(record);
  }

  #ending(kind: number, key: Uint8Array, { value, expiry }: BackupRecord): Entry {
    if (expiry === NO_EXPIRY) return { kind, timeMs: 0, key, value };
    const timeMs = Math.max(1, endDateOf(expiry, this.#offsetMs));
    this.#firstEndMs = Math.min(this.#firstEndMs, timeMs);
    // An entry that is held for a timer has the date at which it has ended.
    const isDate = endsAtDate(expiry) && timeMs > this.#shard.logTimeMs + this.#offsetMs;
    return { kind: isDate ? kind + AT_DATE : kind, timeMs, key, value };
  }

  #readReserved(record: BackupRecord): readonly Entry[] {
    const { value, expiry } = record;
    const key = asOrdinaryKey(record.key);
    const leftMs = expiry - this.#shard.logTimeMs;
    if (hasPrefix(key, this.#keys.ids) || this.#isEarlierId(record))
      return leftMs > 0 ? [{ kind: ENTRY_ID, timeMs: leftMs, key: key.subarray(-ONCE_ID_BYTES), value }] : [];
    if (hasPrefix(key, this.#keys.restore) || hasPrefix(key, this.#keys.pieces))
      return this.#packed.read(record).filter(({ kind }) => kind !== ENTRY_JOB);
    if (hasPrefix(key, this.#keys.generation) && leftMs > 0) [this.#generation] = readNumbers(value, 1);
    if (hasPrefix(key, this.#keys.cursor)) this.#cursor = readCursor(value);
    return messageKeyKind(key) === 0 ? this.#readTimer(record) : this.#readMessage(record);
  }

  /** Before DROPS_FROM, the record of an id has only the hash of its partition. Its form answers under either key. */
  #isEarlierId({ words, value }: BackupRecord): boolean {
    if (!isIdRecord(words, 0) || routeOfId(words, 0) !== this.#route >>> 0) return false;
    // The id of a write to the store has that hash too (machine/hosting/request-records).
    return isRequestRecord(wordAt(value, 8));
  }

  /** The record of a timer's name is derived from the one with its value. */
  #readTimer(record: BackupRecord): readonly Entry[] {
    const isParked = hasPrefix(record.key, PARKED_TIMERS);
    const due = isParked ? record.key.subarray(PARKED_TIMERS.length) : record.key;
    const timer = due[RESERVED_BYTES - 1] === RESERVED_DUE ? readRoutedKey(due) : undefined;
    if (timer === undefined || !hasPrefix(timer.route, this.#tag)) return [];
    const key = timerKey(timer.route, timer.name);
    if (isParked) return [this.#ending(ENTRY_TIMER, key, record)];
    const timeMs = Number(viewOf(due).getBigUint64(RESERVED_BYTES)) + this.#offsetMs;
    this.#due.push({ kind: ENTRY_TIMER, timeMs, key, value: new Uint8Array(record.value) });
    return [];
  }

  #readMessage({ key, value }: BackupRecord): readonly Entry[] {
    const kind = messageKeyKind(key);
    const isRecord = kind === RESERVED_FAILED || kind === RESERVED_MESSAGE || kind === RESERVED_DEFERRED;
    const found = isRecord ? readMessage(value) : undefined;
    if (found === undefined || !hasPrefix(found.to, this.#tag)) return [];
    if (kind === RESERVED_FAILED) return [{ kind: ENTRY_FAILED, timeMs: 0, key: key.subarray(RESERVED_BYTES), value }];
    if (!isWithin(found, this.#tag)) return [];
    const message = new RecordReader(new Uint8Array(value));
    message.read(0, value.length);
    if (kind === RESERVED_DEFERRED) this.#deferred.push(message);
    else this.#sent.push({ number: numberOfKey(key), message });
    return [];
  }

  /** As in a resharding, the deferred messages precede those that were not delivered. */
  #messages(): Entry[] {
    const pending = this.#sent.filter(({ number, message }) => isAfter(message.atMs, number, this.#cursor));
    return [...this.#deferred, ...pending.map(({ message }) => message)]
      .filter((message) => this.#generation === undefined || ownGeneration(message) === this.#generation)
      .sort((one, other) => one.atMs - other.atMs)
      .map(({ bytes }) => ({ kind: ENTRY_MESSAGE, timeMs: 0, key: NOTHING, value: bytes }));
  }
}
