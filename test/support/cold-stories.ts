/** A seeded story of a partitioned machine on two shards of one worker. It returns all that could be observed. */
import { crc32 } from 'node:zlib';
import { Prng } from '../../src/base/prng.ts';
import { combineMachines } from '../../src/machine/combine-machines.ts';
import { defineMachine } from '../../src/machine/define-machine.ts';
import type { Indexes } from '../../src/machine/indexes/indexes.ts';
import { QueryCaller } from '../../src/replica/apply/paged-calls.ts';
import type { TimeSlice } from '../../src/replica/apply/time-slice.ts';
import { encodeAtomic, encodeRange, item } from '../../src/wire/kv/encode.ts';
import {
  RANGE_COUNT,
  RANGE_KEYS,
  RANGE_REVERSE,
  SIDECAR_PREFIX_BYTES,
  sidecarPrefix,
} from '../../src/wire/kv/layout.ts';
import { encodeOperation } from '../../src/wire/kv/message-commands.ts';
import { OP_DROP } from '../../src/wire/kv/partition-format.ts';
import { encodeRequest } from '../../src/wire/kv/request.ts';
import { RequestNumbers, SENDER_AT, SENDER_BYTES } from '../../src/wire/kv/request-numbers.ts';
import { ENTRY_VALUE } from '../../src/wire/kv/restore-format.ts';
import { encodeTrial, FULL, OVERDRAWN } from '../../src/wire/kv/trial.ts';
import { TYPED_INDEX_PENDING } from '../../src/wire/typed-protocol.ts';
import type { MessageShard } from './message-shards.ts';
import { RestoringShards, withDisk } from './restoring-shards.ts';
import type { TestPager } from './test-pager.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const TAGS = ['{a}', '{b}', '{c}'];
/** A drop or a restore of this many values takes several steps. */
const VALUES = 4500;
const NO_SENDER = new Uint8Array(SENDER_BYTES);
const bytes = (text: string): Uint8Array => Buffer.from(text);

/** Reads, writes, lists, calls and sends. It swallows the errors of its reads. */
function work(state: Any, { names, ttlMs, next, to, timer, inner }: Any, context: Any): number {
  let sum = Math.floor(9 * context.random() + 9 * Math.random());
  if (timer) context.setTimer(`t${sum}`, timer, { names });
  if (to) context.send('k0', { names, timer }, { partition: to });
  for (const name of names) {
    try {
      sum += state.get(name) ?? 0;
    } catch {}
    if (sum % 5 === 0) state.delete(name);
    else state.put(name, sum % 1000, sum % 7 === 0 ? { ttlMs } : undefined);
  }
  sum += state.list('v', { after: names[0], limit: 40, reverse: sum % 2 === 0 }).length;
  if (inner && context.key !== 'k1') sum += context.call('k1', { names: next });
  if (sum % 11 === 0) throw new Error('a bug');
  return context.sender === undefined ? sum : (undefined as never);
}

function machineOf(version: number): Any {
  const entity = defineMachine({
    state: 'store',
    apply: work,
    onTimer: (state: Any, { value }: Any, context: Any) => void work(state, value, context),
    query: (state: Any, { names, from }: Any, { index }: Any) =>
      names?.map((name: string) => state.get(name) ?? null) ?? index('byValue').list([], { from, limit: 50 }),
    indexes: { byValue: { of: 'v*', by: (value: Any) => [value] } },
    ...(version > 1 && {
      migrations: {
        2: (state: Any) => {
          for (const { key, value } of state.list('v1')) state.put(key, value + 1);
        },
      },
    }),
  } as Any);
  return combineMachines({ name: 'app', version, transactions: 'partitioned', kinds: { '': entity } });
}

class Story extends RestoringShards {
  readonly lines: string[] = [];
  readonly #random: Prng;
  /** It decides what the worker does in a pause, which must not change the story. */
  readonly #chance: Prng;
  readonly #pager: TestPager | undefined;
  readonly #slice: TimeSlice | undefined;
  readonly #numbers = new RequestNumbers();
  readonly #images = new Map<MessageShard, { rest: Iterator<Uint8Array>; sum: number; line: number }>();
  #version = 1;

  constructor(seed: number, [slice, pager]: [TimeSlice?, TestPager?]) {
    super(machineOf(1), 2);
    [this.#random, this.#chance, this.#slice, this.#pager] = [new Prng(seed), new Prng(seed + 1), slice, pager];
    for (const shard of this.shards) shard.onPause = () => this.#pause();
  }

  #pause(): void {
    for (const shard of this.shards) {
      const indexes = shard.machine.indexes as Indexes;
      if (this.#chance.chance(0.3)) this.#readImage(shard);
      if (shard.applier.phase !== 'migrating' && this.#chance.chance(0.3)) indexes.step();
    }
    this.#pager?.tick();
    if (this.#chance.chance(0.1)) this.#pager?.drain();
    else this.#pager?.settle();
  }

  #readImage(shard: MessageShard): void {
    const image = this.#images.get(shard);
    if (image === undefined) return;
    const { paged } = shard.applier;
    const next = paged === undefined ? image.rest.next() : paged.nextChunk(image.rest);
    if (next?.done === false) image.sum = crc32(next.value, image.sum);
    if (next?.done !== true) return;
    this.lines[image.line] = `image ${image.sum}`;
    this.#images.delete(shard);
  }

  endImage(shard: MessageShard): void {
    while (this.#images.has(shard)) this.#readImage(shard);
  }

  beginImage(shard: MessageShard): void {
    this.endImage(shard);
    this.#images.set(shard, { rest: shard.applier.image(), sum: 0, line: this.lines.push('') - 1 });
  }

  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#random.range(0, items.length - 1)];
  }

  #names(): string[] {
    return Array.from({ length: this.#pick([1, 3, 12]) }, () => `v${this.#random.range(0, VALUES)}`);
  }

  #command(tag: string): Uint8Array {
    const [names, next, to] = [this.#names(), this.#names(), this.#pick([0, 0, 'a', 'b'])];
    const value = { names, next, to, ttlMs: 30, timer: this.#pick([0, 0, 9]), inner: this.#random.chance(0.3) };
    let command = this.of(tag).protocol.encodeCommand(`${tag}k${this.#random.range(0, 1)}`, value);
    if (this.#random.chance(0.5)) {
      const id = new Uint8Array(16).fill(this.#random.range(0, 255));
      command = Uint8Array.from(encodeRequest(id, new Uint8Array(8), 500, command));
      if (this.#random.chance(0.5)) this.#numbers.stamp(command);
      // A sender's name is random.
      command.set(NO_SENDER, SIDECAR_PREFIX_BYTES + SENDER_AT);
    }
    return this.#random.chance(0.1) ? encodeTrial(command, this.#pick([FULL, OVERDRAWN])) : command;
  }

  #storeCommand(tag: string): Uint8Array {
    const keys = this.#names().map((name) => bytes(`${this.#pick([tag, tag, '{z}'])}{k0}${name}`));
    const operations = keys.map((key) =>
      this.#pick([item.get(key), item.put(key, bytes('7')), item.clear(key, Uint8Array.of(...key, 0x33))]),
    );
    return Buffer.concat([sidecarPrefix(), encodeAtomic([], operations)]);
  }

  #restore(tag: string): void {
    const entries = Array.from({ length: this.#pick([40, VALUES, VALUES]) }, (_, n) => ({
      ...{ kind: ENTRY_VALUE, timeMs: 0 },
      ...{ key: bytes(`${tag}{k${n % 2}}v${n}`), value: bytes(`${n % 100}`) },
    }));
    this.restore(tag, entries);
  }

  #query(shard: MessageShard, query: Uint8Array): void {
    const { queries } = shard.applier;
    const padded = Uint8Array.of(...query, ...new Uint8Array(-query.length & 7));
    const caller = new QueryCaller();
    (shard.machine.indexes as Indexes).finish();
    for (let attempts = 0; ; this.#pause()) {
      this.#slice?.reset();
      queries.run(padded, new Int32Array(padded.buffer), 0, query.length, Number.MAX_SAFE_INTEGER, caller);
      const answer = Buffer.from(queries.bytes.subarray(0, queries.length));
      const isPostponed = answer[0] === TYPED_INDEX_PENDING && answer.includes('from the disk');
      if (!queries.isInterrupted && !isPostponed) {
        this.lines.push(`query ${answer.toString('latin1')}`);
        return;
      }
      if (++attempts > 10_000) throw new Error('The query gets no further.');
    }
  }

  #read(tag: string): void {
    const shard = this.of(tag);
    const flags = this.#pick([0, RANGE_COUNT, RANGE_REVERSE, RANGE_KEYS]);
    const range = encodeRange(bytes(this.#pick(['{', tag, `${tag}{k0}v2`])), bytes('{c}{k1}v3'), 99, flags);
    this.#query(shard, Buffer.concat([sidecarPrefix(), range]));
    const value = this.#random.chance(0.5) ? { names: this.#names() } : { from: this.#random.range(0, 99) };
    this.#query(shard, shard.protocol.encodeQuery(`${tag}k0`, value));
  }

  #restart(): void {
    for (const shard of this.shards) {
      this.endImage(shard);
      shard.restart(machineOf(2));
      if (this.#version === 1) shard.switchTo(2, { onPause: shard.onPause });
    }
    this.#version = 2;
  }

  step(isLate: boolean): void {
    const [tag, draw] = [this.#pick(TAGS), this.#random.range(0, 99)];
    const shard = this.of(tag);
    const make = (): Uint8Array => (this.#random.chance(0.3) ? this.#storeCommand(tag) : this.#command(tag));
    if (draw < 10 && this.#version === 1) this.#restore(tag);
    else if (draw < 13) shard.apply(encodeOperation(OP_DROP, [], bytes(tag)));
    else if (draw < 18) this.beginImage(shard);
    else if (draw < 22 && isLate) this.#restart();
    else if (draw < 35) this.relay();
    else if (draw < 45) this.advance(this.#pick([1, 10, 40]));
    if (draw % 4 === 0) this.#read(tag);
    const replies = shard.apply(...Array.from({ length: this.#pick([1, 4]) }, make));
    this.lines.push(`${draw} ${replies.map((reply) => crc32(reply))} ${shard.applier.digest} ${shard.revision}`);
    this.#pause();
  }
}

export function playStory(seed: number, steps: number, disk: [TimeSlice?, TestPager?] = []): string[] {
  const story = withDisk(disk, () => new Story(seed, disk));
  for (let n = 0; n < steps; n++) story.step(n > 0.7 * steps);
  for (const shard of story.shards) {
    story.beginImage(shard);
    story.endImage(shard);
  }
  return story.lines;
}
