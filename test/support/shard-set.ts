/** The kv machines of all shards in this thread, each with its own log time, for tests of resharding. */

import { type Routing, shardOf } from '../../src/api/routing.ts';
import { emptyCommand, emptyReply, makeReplyMemory } from '../../src/machine/command-batch.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import { type MemoryLimits, Repartition } from '../../src/resharding/build/repartition.ts';
import { type AtomicAnswer, readAtomic } from '../../src/wire/kv/decode.ts';
import { encodeAtomic, encodeUpgrade, type Item } from '../../src/wire/kv/encode.ts';
import { MemoryScratch } from './memory-scratch.ts';

const MEMORY = makeReplyMemory();

export function finish<Result>(steps: Generator<unknown, Result>): Result {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
  }
}

export const copyChunks = (chunks: Iterable<Uint8Array>): Uint8Array[] => Array.from(chunks, (chunk) => chunk.slice());

/** Returns the snapshot chunks of a shard without sessions. `identity` is appended to the header chunk. */
export function imageOf(logTimeMs: number, machineChunks: Iterable<Uint8Array>, identity = ''): Uint8Array[] {
  const head = Uint8Array.of(...new Uint8Array(Float64Array.of(logTimeMs, 0, 1).buffer), ...Buffer.from(identity));
  return [head, ...copyChunks({ [Symbol.iterator]: () => new SessionTable().image() }), ...copyChunks(machineChunks)];
}

/** Yields copies of the chunks, and spoils each when the next is requested, as a reader that reuses its buffer does. */
export function* lent(chunks: Iterable<Uint8Array>): Generator<Uint8Array> {
  for (const chunk of chunks) {
    const copy = chunk.slice();
    yield copy;
    copy.fill(0xee);
  }
}

export class TestShard {
  readonly machine = new KvMachine();
  logTimeMs = 0;

  call(method: 'apply' | 'query', payload: Uint8Array): Uint8Array {
    const bytes = new Uint8Array((payload.length + 7) & ~7);
    bytes.set(payload);
    const { logTimeMs } = this;
    const reply = emptyReply(MEMORY.reply);
    const command = {
      ...emptyCommand(),
      bytes,
      words: new Int32Array(bytes.buffer),
      length: payload.length,
      logTimeMs,
    };
    this.machine[method](command, reply);
    return reply.bytes.slice(0, reply.length);
  }

  atomic(...operations: Item[]): AtomicAnswer {
    return readAtomic(this.call('apply', encodeAtomic([], operations)));
  }
}

export class ShardSet {
  readonly routing: Routing;
  readonly shards: TestShard[];
  /** The text in the head of each shard's image. */
  identity = '';

  /** `version` is the kv version of every shard. */
  constructor(shards: number, version = 3, byTag = true) {
    this.routing = { shards, byTag };
    this.shards = Array.from({ length: shards }, () => new TestShard());
    if (version > 1) for (const shard of this.shards) shard.call('apply', encodeUpgrade(version));
  }

  of(route: string): TestShard {
    return this.shards[shardOf(route, this.routing)];
  }

  advance(ms: number): void {
    for (const shard of this.shards) {
      shard.logTimeMs += ms;
      shard.machine.elapse(shard.logTimeMs);
    }
  }

  /** Returns the shards that a cluster would load after resharding. */
  reshard(to: number, limits: MemoryLimits = { replicas: 1 }): ShardSet {
    const { shards: from, byTag } = this.routing;
    const repartition = new Repartition({ from, to, routesByTag: byTag }, { kind: 'kv' }, new MemoryScratch());
    for (const [index, { logTimeMs, machine }] of this.shards.entries())
      finish(repartition.read(index, lent(imageOf(logTimeMs, machine.snapshot(), this.identity))));
    repartition.check(limits);
    const next = new ShardSet(to, 1, byTag);
    for (const [index, shard] of next.shards.entries()) {
      const chunks = copyChunks(finish(repartition.image(index)));
      const applier = new Applier(shard.machine, new SessionTable(), MEMORY);
      finish(applier.restore(chunks.values()));
      shard.logTimeMs = applier.logTimeMs;
      // The image of a kv machine depends on its state alone, so this checks the order, padding and chunking too.
      if (!Buffer.concat(chunks.slice(2)).equals(Buffer.concat(copyChunks(shard.machine.snapshot()))))
        throw new Error(`The image of shard ${index} is not the one that its machine writes.`);
    }
    return next;
  }
}
