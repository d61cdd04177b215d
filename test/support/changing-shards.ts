/** Old shards with every kind of record, which go on changing while a resharding builds from their snapshots. */

import { routeHashOf, shardOf } from '../../src/api/routing.ts';
import { ID_LOG_FROM, RULES_07, RULES_08 } from '../../src/base/rules.ts';
import { emptyCommand, emptyReply, makeReplyMemory } from '../../src/machine/command-batch.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { rulesRecord } from '../../src/replica/apply/rules-record.ts';
import type { ShardChanges } from '../../src/replica/apply/shard-changes.ts';
import type { Repartition } from '../../src/resharding/build/repartition.ts';
import type { Clocks } from '../../src/resharding/build/time-shift.ts';
import { recipeKeys } from '../../src/store/keyspace.ts';
import { CommandWriter } from '../../src/wire/kv/command-writer.ts';
import { calendar, encodeAtomic, encodeUpgrade, type Item, item, leased } from '../../src/wire/kv/encode.ts';
import { PARKED_TIMER, sidecarPrefix } from '../../src/wire/kv/layout.ts';
import {
  channelKey,
  encodeCursor,
  encodeMessage,
  MESSAGE_COMMAND,
  messageKey,
} from '../../src/wire/kv/message-format.ts';
import { dueKey, leaseKey, parkedKey, timerKey } from '../../src/wire/kv/reserved-keys.ts';
import { RESERVED_DELIVERED } from '../../src/wire/kv/reserved-kinds.ts';
import { addId } from './logged-ids.ts';
import { copyChunks, finish, imageOf, lent } from './shard-set.ts';

const MEMORY = makeReplyMemory();
const EPOCH_MS = 1_800_000_000_000;
const RULES = JSON.stringify(rulesRecord(RULES_08));
export const TAGS = ['{t}', '{other}'];
export const NOTHING = new Uint8Array();
export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
export const whole = (chunks: Iterable<Uint8Array>): Buffer => Buffer.concat(copyChunks(chunks));

/** An old shard. It is upgraded by its first command. */
export class Shard {
  readonly machine = new KvMachine();
  logTimeMs = 0;
  #isUsed = false;

  apply(payload: Uint8Array, rules = RULES_07): void {
    if (!this.#isUsed) {
      this.#isUsed = true;
      this.apply(encodeUpgrade(4));
    }
    const padded = new Uint8Array((payload.length + 7) & ~7);
    padded.set(payload);
    const command = { bytes: padded, words: new Int32Array(padded.buffer), length: payload.length, rules };
    this.machine.apply({ ...emptyCommand(), ...command, logTimeMs: this.logTimeMs }, emptyReply(MEMORY.reply));
  }

  atomic(...items: Item[]): void {
    this.apply(encodeAtomic([], items));
  }

  image(): Uint8Array[] {
    return imageOf(this.logTimeMs, [sidecarPrefix(), ...copyChunks(this.machine.snapshot())], RULES);
  }
}

export const NAMES = 'a b c d e ab abcd abcde {t}1 {t}2 é ~'.split(' ');
export const KINDS = [
  'put',
  'large',
  'many',
  'delete',
  'clear',
  'ttl',
  'date',
  'touch',
  'lease',
  'revoke',
  'timer',
  'rate',
  'id',
  'copiedId',
  'loggedId',
  'copiedLoggedId',
  'partitionId',
  'dropIds',
  'send',
  'deliver',
  'trim',
  'wait',
  'drift',
] as const;

/** `n` is 2 to 4, and `ms` is 1 to 20,000. */
export interface Step {
  kind: (typeof KINDS)[number];
  name: string;
  other: string;
  n: number;
  ms: number;
}

export class World {
  readonly shards: Shard[];
  /** The changes of each shard in each round before the last. */
  readonly rounds: Uint8Array[][] = [];

  constructor(count: number) {
    this.shards = Array.from({ length: count }, (_, i) =>
      Object.assign(new Shard(), { logTimeMs: ((i * 7) % 5) * 9000 }),
    );
  }

  indexOf(route: string): number {
    return shardOf(route, { shards: this.shards.length, byTag: true });
  }

  track(): Clocks {
    for (const { machine } of this.shards) machine.trackChanges(2 ** 20);
    return this.shards.map(({ logTimeMs }) => logTimeMs);
  }

  #changes(): Uint8Array[] {
    return this.shards.map(({ machine }) => machine.changes() ?? NOTHING);
  }

  endRound(): void {
    this.rounds.push(this.#changes());
    this.track();
  }

  run({ kind, name, other, n, ms }: Step): void {
    const [source, target] = [this.indexOf(name), this.indexOf(other)];
    const [shard, key, value] = [this.shards[source], bytes(name), bytes(`${ms}`)];
    const put = encodeAtomic([], [item.put(key, value)]);
    const once = (hash: number, rules?: number, keptMs = ms): void =>
      shard.apply(
        new CommandWriter().idempotent(new Uint8Array(16).fill(n), bytes('checksum'), keptMs, put, 0, hash),
        rules,
      );
    // Most of these times share a list of the log of ids.
    const keptMs = ms % 5 === 0 ? ms : 8192 + (ms % 2048);
    const tag = TAGS[n % TAGS.length];
    const owner = this.shards[this.indexOf(tag)];
    const message = {
      kind: MESSAGE_COMMAND,
      version: 1,
      atMs: n,
      extra: NOTHING,
      from: key,
      to: bytes(other),
      body: value,
    };
    const cursor = encodeCursor({ number: n, atMs: n, lost: 0, orphaned: 0 });
    const actions: Record<Step['kind'], () => unknown> = {
      put: () => shard.apply(put),
      large: () => shard.atomic(item.put(key, new Uint8Array(50_000 + ms).fill(n))),
      many: () => {
        for (let i = ms % 7; i < 60; i += n) {
          const one = `${name}-${i}`;
          this.shards[this.indexOf(one)].atomic(ms % 3 === 0 ? item.delete(bytes(one)) : item.put(bytes(one), value));
        }
      },
      delete: () => shard.atomic(item.delete(key)),
      clear: () => shard.atomic(item.clear(key, bytes('z'))),
      ttl: () => shard.atomic(item.put(key, value, ms)),
      date: () => shard.atomic(item.clock(EPOCH_MS), item.put(key, value, calendar(EPOCH_MS + ms))),
      touch: () => shard.atomic(item.touch(key, ms)),
      lease: () => shard.atomic(item.put(leaseKey(n), NOTHING, ms), item.put(key, value, leased(n))),
      revoke: () => shard.atomic(item.delete(leaseKey(n))),
      timer: () =>
        shard.atomic(
          item.put(timerKey(key, value), value),
          item.put(parkedKey(PARKED_TIMER, dueKey(ms, key, value)), value, ms),
        ),
      rate: () => {
        const space = recipeKeys('rate', 'api');
        this.shards[this.indexOf(space.route(name))].atomic(item.take(space.encode(name), 1000 * ms, 1e8));
      },
      id: () => once(routeHashOf(name)),
      copiedId: () => once(0),
      loggedId: () => once(routeHashOf(name), ID_LOG_FROM, keptMs),
      copiedLoggedId: () => once(0, ID_LOG_FROM, keptMs),
      partitionId: () => {
        owner.atomic();
        addId(owner.machine, ms, tag, owner.logTimeMs, keptMs);
      },
      dropIds: () => owner.machine.records.store.ids.removePartition(bytes(tag), Infinity, 1),
      send: () => shard.atomic(item.put(messageKey(target, n), encodeMessage(message))),
      deliver: () => this.shards[target].atomic(item.put(channelKey(RESERVED_DELIVERED, source), cursor)),
      trim: () => shard.atomic(item.delete(messageKey(target, n))),
      wait: () => this.wait(ms >> 2),
      // What has expired stays in the store until the shard's next command.
      drift: () => Object.assign(shard, { logTimeMs: shard.logTimeMs + ms }),
    };
    actions[kind]();
  }

  wait(ms: number): void {
    for (const shard of this.shards) {
      shard.logTimeMs += ms;
      shard.machine.elapse(shard.logTimeMs);
    }
  }

  /** Returns what the shards report when they have stopped. */
  lastChanges(): ShardChanges[] {
    return this.#changes().map((records, shard) => ({
      head: imageOf(this.shards[shard].logTimeMs, [], RULES)[0],
      sessionSerial: 0,
      records,
    }));
  }

  /** Runs `before`, starts to track, takes the snapshots of a base during `after`, and runs each of `later` as a round. */
  play(before: Step[], after: Step[], later: Step[][]): { bases: Uint8Array[][]; clocks: Clocks } {
    for (const next of before) this.run(next);
    const clocks = this.track();
    // Each snapshot is taken at another moment after tracking began.
    const bases = this.shards.map((shard, i) => {
      for (const next of after.slice(2 * i, 2 * i + 2)) this.run(next);
      return shard.image();
    });
    for (const next of after.slice(2 * this.shards.length)) this.run(next);
    for (const round of later) {
      this.endRound();
      for (const next of round) this.run(next);
    }
    return { bases, clocks };
  }
}

/** Reads old images, and returns the new ones. */
export function buildAll(repartition: Repartition, old: Uint8Array[][], to: number, clocks?: Clocks): Uint8Array[][] {
  for (const [shard, image] of old.entries()) finish(repartition.read(shard, lent(image)));
  repartition.check({ replicas: 1 }, clocks);
  return Array.from({ length: to }, (_, shard) => copyChunks(finish(repartition.image(shard))));
}
