/** Backups without a cluster: each shard is a kv machine in this thread, with some keys and a session. */

import { type BackupSource, takeBackup } from '../../src/backup/take.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import type { Slot } from '../../src/base/types.ts';
import { encodeImage } from '../../src/capture/snapshot-file.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import type { OpenImage } from '../../src/storage/snapshot/reader.ts';
import { kv } from '../../src/wire/kv/single-key.ts';
import { hosted } from './hosted.ts';
import { MachineCalls } from './machine-calls.ts';

export const SLOT = 7 as Slot;
export const CLUSTER = 4711;

export class KvShard {
  readonly machine = new KvMachine();
  readonly sessions = new SessionTable();
  readonly applier = new Applier(hosted(this.machine), this.sessions);
  readonly #calls = new MachineCalls(this.machine);

  constructor(keys: Readonly<Record<string, string>> = {}) {
    this.sessions.open(1, 2, 0);
    for (const [key, value] of Object.entries(keys)) this.put(key, value);
  }

  /** Stores a value, and returns the revision of the write. */
  put(key: string, value: string): number {
    return kv.decodeReply(this.#calls.apply(kv.put(key, value))).revision;
  }

  get(key: string): string | undefined {
    const { status, value } = kv.decodeReply(this.#calls.query(kv.get(key)));
    return status === 'ok' ? new TextDecoder().decode(value) : undefined;
  }

  chunks(): Iterable<Uint8Array> {
    return { [Symbol.iterator]: () => this.applier.image() };
  }

  restore(chunks: Iterable<Uint8Array>): this {
    for (const _step of this.applier.restore(chunks[Symbol.iterator]()));
    return this;
  }
}

/** The bytes of a snapshot file. */
export function snapshotOf(shard: KvShard, group: number, watermark = SLOT, clusterId = CLUSTER): Uint8Array {
  const blocks: Uint8Array[] = [];
  const append = (block: Uint8Array): void => void blocks.push(block.slice());
  for (const _step of encodeImage({ clusterId, group, watermark }, crc32c, shard.chunks(), append));
  return Buffer.concat(blocks);
}

export function openImageOf(bytes: Uint8Array, slot = SLOT): OpenImage {
  const read = (at: number, target: Uint8Array, size: number): void => target.set(bytes.subarray(at, at + size));
  return { slot, source: { size: bytes.length, read }, close: async () => {} };
}

export function sourceOf(shards: readonly KvShard[], changes: Partial<BackupSource> = {}): BackupSource {
  return {
    ...{ clusterId: CLUSTER, shards: shards.length, routesByTag: true, machine: 'kv' },
    stateMs: () => undefined,
    settle: async () => SLOT,
    history: async () => ({ id: 1, ancestors: [], reshardings: 0 }),
    requestSnapshot: () => {},
    image: async (shard) => {
      const bytes = snapshotOf(shards[shard] as KvShard, shard);
      async function* parts(): AsyncGenerator<Uint8Array> {
        for (let at = 0; at < bytes.length; at += 10_000) yield bytes.subarray(at, at + 10_000);
      }
      return { slot: SLOT, measure: async () => bytes.length, parts, close: async () => {} };
    },
    ...changes,
  };
}

export async function collect(parts: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const all: Uint8Array[] = [];
  for await (const part of parts) all.push(part);
  return Buffer.concat(all);
}

export const backupOf = (...shards: KvShard[]): Promise<Uint8Array> => collect(takeBackup(sourceOf(shards)));
