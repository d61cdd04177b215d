/** Large states of a partitioned machine that are generated as they are read, and a meter of the memory that reading them keeps. */
import { keysOfShards } from '../../src/api/routing.ts';
import { freeDeadBuffers } from '../../src/platform/memory/gc-pressure.ts';
import { OutputChunk } from '../../src/resharding/build/built-records.ts';
import { RECORD_KEY, RECORD_REVISION } from '../../src/resharding/build/record-merge.ts';
import { encodeKvHead } from '../../src/wire/kv/image-head.ts';
import { IMAGE_CHUNK_BYTES, IMAGE_VERSION, sidecarPrefix } from '../../src/wire/kv/layout.ts';
import { imageOf } from './shard-set.ts';

const IDENTITY = JSON.stringify({ kind: 'partitioned', name: 'generated', version: 0 });
const KEY_BYTES = 20;

export class GeneratedShards {
  static readonly COUNT = 2;
  /** Six partitions, which spread over two and three shards. Old shard s has those with the index s modulo 2. */
  static readonly TAGS = keysOfShards({ shards: 6, byTag: true }).map((name) => `{${name}}`);
  readonly keysPerTag: number;
  readonly #record: Int32Array;

  /** `valueBytes` is a multiple of 4. */
  constructor(keysPerTag: number, valueBytes: number) {
    this.keysPerTag = keysPerTag;
    this.#record = new Int32Array(RECORD_KEY + (KEY_BYTES + valueBytes) / 4);
    this.#record.set([KEY_BYTES, valueBytes]);
    this.#record[RECORD_REVISION] = 1;
  }

  get keys(): number {
    return GeneratedShards.TAGS.length * this.keysPerTag;
  }

  #tagsOf(shard: number): string[] {
    return GeneratedShards.TAGS.filter((_, i) => i % GeneratedShards.COUNT === shard).sort();
  }

  #storeHead(keys: number): Uint8Array {
    return encodeKvHead({ version: IMAGE_VERSION, revision: 1, calendarOffset: 0, keys });
  }

  /** Visits the record of every `step`th key of each partition. */
  *#records(shard: number, step: number): Generator<Int32Array> {
    const bytes = Buffer.from(this.#record.buffer);
    for (const tag of this.#tagsOf(shard)) {
      for (let n = 0; n < this.keysPerTag; n += step) {
        bytes.write(tag + String(n).padStart(KEY_BYTES - tag.length, '0'), 4 * RECORD_KEY, 'latin1');
        yield this.#record;
      }
    }
  }

  *image(shard: number): Generator<Uint8Array> {
    yield* imageOf(0, [sidecarPrefix(), this.#storeHead(this.keys / GeneratedShards.COUNT)], IDENTITY);
    const chunk = new OutputChunk();
    for (const record of this.#records(shard, 1)) {
      chunk.append(record, 0);
      if (4 * chunk.size >= IMAGE_CHUNK_BYTES) yield chunk.take();
    }
    if (chunk.size > 0) yield chunk.take();
  }

  /** Returns the last changes of a shard that has deleted every `step`th key of each partition. */
  deletions(shard: number, step: number): { head: Uint8Array; sessionSerial: number; records: Uint8Array } {
    const chunk = new OutputChunk();
    let keys = this.keys / GeneratedShards.COUNT;
    for (const record of this.#records(shard, step)) {
      chunk.appendTombstone(record, 0);
      keys -= 1;
    }
    const records = new Uint8Array(Buffer.concat([this.#storeHead(keys), chunk.take()]));
    return { head: imageOf(0, [], IDENTITY)[0], sessionSerial: 0, records };
  }
}

/** Finds the most by which the reachable memory has grown, from its creation or any sample to a later one. */
export class MemoryMeter {
  /** It follows the samples, because V8 may free what an earlier task has used only after this one has begun. */
  #lowest = reachableBytes();
  peakBytes = 0;
  samples = 0;

  sample(): void {
    const bytes = reachableBytes();
    this.#lowest = Math.min(this.#lowest, bytes);
    this.peakBytes = Math.max(this.peakBytes, bytes - this.#lowest);
    this.samples += 1;
  }
}

function reachableBytes(): number {
  freeDeadBuffers();
  const { heapUsed, arrayBuffers } = process.memoryUsage();
  return heapUsed + arrayBuffers;
}
