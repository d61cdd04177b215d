/**
 * Streams the records of a backup's store, one shard after the other, without running a machine. A backup holds no
 * record that a drop has hidden, but it may hold expired ones.
 */

import { align } from '../base/bits.ts';
import { nextChunk, wordsOf } from '../base/chunks.ts';
import { finishSteps } from '../base/steps.ts';
import { loadNative } from '../platform/addon/binding.ts';
import { readImageFront } from '../replica/apply/image-parts.ts';
import {
  IMAGE_HEAD_BYTES,
  machineOfImage,
  rulesOfImage,
  type StoredMachine,
} from '../replica/apply/machine-version.ts';
import { openKvImage } from '../resharding/build/kv-source.ts';
import { expiryOf, recordWords, revisionOf } from '../resharding/build/record-merge.ts';
import { readSnapshot, snapshotChecksum } from '../storage/snapshot/format.ts';
import type { KvHead } from '../wire/kv/image-head.ts';
import { IMAGE_RECORD_BYTES } from '../wire/kv/layout.ts';
import type { BackupReader } from './reader.ts';

/** A key of the store, which may be a reserved one. Its views stay valid, and keep their chunk in memory. */
export interface BackupRecord {
  key: Uint8Array;
  value: Uint8Array;
  /** As stored (wire/kv/expiry). */
  expiry: number;
  revision: number;
  /** The whole record, for the functions of resharding/build/record-merge.ts, at the offset 0. */
  words: Int32Array;
}

export interface BackupShard {
  shard: number;
  /** Undefined if the shard runs the kv machine alone, or a machine that its image does not name. */
  machine: StoredMachine | undefined;
  rules: number;
  logTimeMs: number;
  /** Undefined if the shard has no store. */
  store: KvHead | undefined;
  /** The records in the order of their keys. They can be read once, until the next shard is requested. */
  records: Generator<BackupRecord>;
}

/**
 * Yields each shard, and verifies whatever the caller has left unread. A record has passed its checksum when it is
 * yielded, but the backup is known to be complete only once this generator has ended. The caller closes the reader.
 * @throws {SynodError} `ERR_SYNOD_BACKUP`, also from `records`, if the backup is damaged or truncated.
 */
export function* readShards(reader: BackupReader): Generator<BackupShard> {
  const crc = snapshotChecksum(loadNative('auto').binding);
  for (let part = reader.next(); part !== undefined; part = reader.next()) {
    const name = { clusterId: reader.head.clusterId, group: part.shard, watermark: part.slot };
    const chunks = readSnapshot(reader.source(part), name, crc);
    try {
      yield { shard: part.shard, ...openShard(reader, chunks) };
      while (chunks.next().done !== true);
    } catch (error) {
      throw reader.explain(error);
    } finally {
      chunks.return(undefined);
    }
  }
}

/** Reads an image of the backup, or one that was made from it. */
export function openShard(reader: BackupReader, chunks: Iterator<Uint8Array>): Omit<BackupShard, 'shard'> {
  const { head, storeHead } = readImageFront(chunks, reader.head.machine);
  const [logTimeMs] = new Float64Array(head.slice(0, IMAGE_HEAD_BYTES).buffer);
  const store = storeHead && finishSteps(openKvImage(storeHead, chunks));
  return {
    machine: machineOfImage(head),
    rules: rulesOfImage(head),
    logTimeMs,
    store: store?.head,
    records: readRecords(reader, store?.chunks ?? chunks, store?.head.keys ?? 0),
  };
}

function* readRecords(reader: BackupReader, chunks: Iterator<Uint8Array>, count: number): Generator<BackupRecord> {
  try {
    for (let left = count; left > 0;) {
      const chunk = nextChunk(chunks);
      const words = wordsOf(chunk);
      for (let at = 0; at < words.length; at += recordWords(words, at), left--) {
        const keyAt = 4 * at + IMAGE_RECORD_BYTES;
        const valueAt = keyAt + align(words[at], 4);
        yield {
          key: chunk.subarray(keyAt, keyAt + words[at]),
          value: chunk.subarray(valueAt, valueAt + words[at + 1]),
          expiry: expiryOf(words, at),
          revision: revisionOf(words, at),
          words: words.subarray(at, at + recordWords(words, at)),
        };
      }
    }
  } catch (error) {
    throw reader.explain(error);
  }
}
