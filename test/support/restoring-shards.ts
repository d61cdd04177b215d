/** The shards of a partitioned machine in this thread. A test restores a partition, and carries the messages by hand. */

import { shardOf } from '../../src/api/routing.ts';
import { PartitionJobs } from '../../src/backup/partition-jobs.ts';
import type { BackupRecord, BackupShard } from '../../src/backup/records.ts';
import { LATEST_LEVEL } from '../../src/base/rules.ts';
import { blocksWith, keyOfBlock, valueOfBlock } from '../../src/machine/kv/key-walk.ts';
import type { KvMachine } from '../../src/machine/kv/machine.ts';
import { PiecePacker } from '../../src/machine-calls/restore-pieces.ts';
import { Repartition } from '../../src/resharding/build/repartition.ts';
import { encodeAtomic, type Item } from '../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../src/wire/kv/layout.ts';
import { DONE } from '../../src/wire/kv/message-commands.ts';
import {
  type Entry,
  encodeStep,
  STEP_BEGIN,
  STEP_LOAD,
  STEP_SWITCH,
  WITH_JOBS,
} from '../../src/wire/kv/restore-format.ts';
import { AppliedMachine, START_MS } from './applied-machine.ts';
import { MemoryScratch } from './memory-scratch.ts';
import { MessageShard } from './message-shards.ts';
import { copyChunks, finish } from './shard-set.ts';

type Machine = ConstructorParameters<typeof MessageShard>[0];

const NOTHING = new Uint8Array(0);
const IDENTITY = { kind: 'partitioned' } as const;
const ROUNDS_MAX = 2000;

export const recordsOf = (shard: MessageShard) => (shard.machine.store as KvMachine).records;

/** Gives the shards that `create` makes this slice and pager, or none. */
export function withDisk<Result>(disk: ReturnType<typeof AppliedMachine.defaults>, create: () => Result): Result {
  const { defaults } = AppliedMachine;
  AppliedMachine.defaults = () => disk;
  try {
    return create();
  } finally {
    AppliedMachine.defaults = defaults;
  }
}

export class RestoringShards {
  shards: MessageShard[];
  readonly #machine: Machine;
  readonly #options: object;
  #restores = 0;

  constructor(machine: Machine, count: number, rules = LATEST_LEVEL, options = {}) {
    this.#machine = machine;
    this.#options = options;
    this.shards = this.#create(count);
    for (const shard of this.shards) {
      shard.raiseRules(rules);
      shard.switchTo(1);
    }
    this.advance(1000);
  }

  #create(count: number): MessageShard[] {
    const create = (shard: number) => new MessageShard(this.#machine, shard, count, this.#options, IDENTITY);
    return Array.from({ length: count }, (_, shard) => create(shard));
  }

  of(key: string): MessageShard {
    return this.shards[shardOf(key, { shards: this.shards.length, byTag: true })];
  }

  /** Applies an empty batch in each shard, after this much time. */
  advance(ms = 0): void {
    for (const shard of this.shards) {
      shard.logTimeMs += ms;
      shard.apply();
    }
  }

  relay(): void {
    for (const source of this.shards) for (const target of this.shards) source.relayTo(target);
  }

  /** Relays and applies batches until nothing is left to do. */
  settle(between = (): void => {}): void {
    const isBusy = ({ applier, logTimeMs, messages }: MessageShard): boolean =>
      applier.dueMs <= logTimeMs || messages.outbox.pending > 0;
    for (let round = 0; this.shards.some(isBusy); round++) {
      if (round === ROUNDS_MAX) throw new Error('The shards do not come to rest.');
      between();
      this.relay();
      this.advance();
    }
  }

  restart(): void {
    for (const shard of this.shards) shard.restart(this.#machine);
  }

  reshard(to: number): void {
    const repartition = new Repartition(
      { from: this.shards.length, to, routesByTag: true },
      { kind: 'store' },
      new MemoryScratch(),
    );
    for (const { shard, applier } of this.shards)
      finish(repartition.read(shard, copyChunks(Iterator.from(applier.image())).values()));
    repartition.check({ replicas: 1 });
    this.shards = this.#create(to);
    for (const shard of this.shards) shard.loadImage(copyChunks(finish(repartition.image(shard.shard))));
  }

  write(route: string, ...operations: Item[]): void {
    this.of(route).apply(Buffer.concat([sidecarPrefix(), encodeAtomic([], operations)]));
  }

  /** Returns the entries of all shards with this prefix. */
  records(prefix: Uint8Array, shards = this.shards): BackupRecord[] {
    return shards.flatMap((shard) => {
      const { store } = recordsOf(shard);
      return Array.from(blocksWith(store, prefix), (block) => ({
        ...{ key: keyOfBlock(store, block), value: valueOfBlock(store, block).slice() },
        ...{ expiry: store.expiry(block), revision: store.revision(block), words: new Int32Array(0) },
      }));
    });
  }

  /** Reads a partition's jobs as from a backup of this moment. */
  backUpJobs(tag: string): PartitionJobs {
    const jobs = new PartitionJobs(tag, this.of(tag).shard);
    for (const shard of this.shards) {
      const stored = { shard: shard.shard, records: this.records(NOTHING, [shard]).values() } as BackupShard;
      jobs.passing(stored, recordsOf(shard).calendarOffset).toArray();
    }
    return jobs;
  }

  /** Loads the entries, and switches to them. */
  restore(tag: string, entries: readonly Entry[], switchBody: Uint8Array = WITH_JOBS): void {
    const [shard, packer, id] = [this.of(tag), new PiecePacker(1 << 15), ++this.#restores];
    for (const entry of entries) packer.add(entry);
    packer.flush();
    const fields = { id, version: 1, pieces: packer.count, momentMs: START_MS, tag: Buffer.from(tag) };
    const take = (step: number, body: Uint8Array): number => shard.apply(encodeStep({ ...fields, step, body }))[0][0];
    // An earlier restore must end first.
    while (take(STEP_BEGIN, NOTHING) !== DONE) this.advance(1000);
    const outcomes = [...packer.bodies.map((body) => take(STEP_LOAD, body)), take(STEP_SWITCH, switchBody)];
    if (outcomes.some((outcome) => outcome !== DONE)) throw new Error(`The steps were answered with ${outcomes}.`);
  }
}
