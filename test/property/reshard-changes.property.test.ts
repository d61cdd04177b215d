/** A build from earlier snapshots, plus the changes since then, must equal a build of the final state. */

import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { routeHashOf, shardOf } from '../../src/api/routing.ts';
import { crc32c } from '../../src/base/crc32c.ts';
import { ID_LOG_FROM, RULES_07, RULES_08 } from '../../src/base/rules.ts';
import { emptyCommand, emptyReply, makeReplyMemory } from '../../src/machine/command-batch.ts';
import { applyChanges } from '../../src/machine/kv/image.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import { storeChunks, withoutKeys } from '../../src/replica/apply/preloaded-store.ts';
import { rulesRecord } from '../../src/replica/apply/rules-record.ts';
import { Repartition } from '../../src/resharding/build/repartition.ts';
import { type Clocks, EXACT_RECORDS_MAX, LATE_MS_MAX } from '../../src/resharding/build/time-shift.ts';
import { applyEdits, decodeEdits } from '../../src/storage/snapshot/edits.ts';
import { recipeKeys } from '../../src/store/keyspace.ts';
import { CommandWriter } from '../../src/wire/kv/command-writer.ts';
import { readInspection } from '../../src/wire/kv/decode.ts';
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
import { effort } from '../support/effort.ts';
import { addId } from '../support/logged-ids.ts';
import { copyChunks, finish, imageOf, lent, TestShard } from '../support/shard-set.ts';

const MEMORY = makeReplyMemory();
const EPOCH_MS = 1_800_000_000_000;
const RULES = JSON.stringify(rulesRecord(RULES_08));
const HOUR_MS = 3_600_000;
const TAGS = ['{t}', '{other}'];
const NOTHING = new Uint8Array();
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const whole = (chunks: Iterable<Uint8Array>): Buffer => Buffer.concat(copyChunks(chunks));

/** An old shard. It is upgraded by its first command. */
class Shard {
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

const name = fc.constantFrom(...'a b c d e ab abcd abcde {t}1 {t}2 é ~'.split(' '));
const step = fc.record({
  kind: fc.constantFrom(
    ...([
      'put',
      'large',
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
    ] as const),
  ),
  name,
  other: name,
  n: fc.integer({ min: 2, max: 4 }),
  ms: fc.integer({ min: 1, max: 20_000 }),
});
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

class World {
  readonly shards: Shard[];
  /** The changes of each shard in each round before the last. */
  readonly #rounds: Uint8Array[][] = [];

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
    this.#rounds.push(this.#changes());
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

  /** Asserts the property. Returns the new images, and the size of their patches. */
  compare(bases: Uint8Array[][], to: number, planned?: Clocks, agreed?: Clocks) {
    const build = (old: Uint8Array[][], purpose: 'base' | 'build', clocks?: Clocks) => {
      const repartition = new Repartition(
        { from: old.length, to, routesByTag: true },
        { kind: 'store' },
        crc32c,
        purpose,
      );
      for (const [shard, image] of old.entries()) finish(repartition.read(shard, lent(image)));
      repartition.check({ replicas: 1 }, clocks);
      return {
        repartition,
        images: Array.from({ length: to }, (_, shard) => copyChunks(finish(repartition.image(shard)))),
      };
    };
    const early = build(bases, 'base', planned);
    const final = build(
      this.shards.map((shard) => shard.image()),
      'build',
      agreed,
    );
    const earlier = this.#rounds.map((records) => {
      finish(early.repartition.catchUp(records));
      return early.images.map((_, shard) => finish(early.repartition.patch(shard)).changes);
    });
    const changed = this.#changes().map((records, shard) => ({
      head: imageOf(this.shards[shard].logTimeMs, [], RULES)[0],
      sessionSerial: 0,
      records,
    }));
    finish(early.repartition.update(changed, agreed));
    let patchBytes = 0;
    for (const [shard, base] of early.images.entries()) {
      const { edits, changes } = finish(early.repartition.patch(shard));
      patchBytes += changes.length;
      const edited = copyChunks(applyEdits(lent(base), decodeEdits(copyChunks(edits))));
      assert.ok(whole(edited).equals(whole(final.images[shard])), 'the edited image');
      const [restored, expected] = [new KvMachine(), whole(storeChunks(final.images[shard]))];
      finish(restored.restore(storeChunks(edited)));
      assert.ok(whole(restored.snapshot()).equals(expected), 'a store that is restored from it');
      const [adopting, loaded] = [new KvMachine(), new KvMachine()];
      finish(loaded.restore(storeChunks(base)));
      const { store } = loaded.records;
      for (const patch of [...earlier.map((round) => round[shard]), changes]) assert.ok(applyChanges(store, patch));
      adopting.adoptAtRestore(structuredClone(store.parts));
      finish(adopting.restore(storeChunks(withoutKeys(edited))));
      assert.ok(whole(adopting.snapshot()).equals(expected), 'the store that was loaded early');
      assert.is(adopting.dueMs(), restored.dueMs());
      for (const tag of TAGS) {
        for (const { records } of [adopting, restored]) records.store.ids.removePartition(bytes(tag), Infinity, 1);
        assert.ok(whole(adopting.snapshot()).equals(whole(restored.snapshot())), 'the ids of its partitions');
      }
    }
    assert.is(early.repartition.checksum, final.repartition.checksum);
    return { images: final.images, patchBytes };
  }
}

const test = suite('property: resharding with changes');

test('a build plus its changes equals a build of the final state', async () => {
  const count = fc.integer({ min: 1, max: 6 });
  const steps = fc.array(step, { maxLength: 50, size: 'max' });
  const rounds = fc.array(steps, { maxLength: 4 });
  await fc.assert(
    fc.property(count, count, steps, steps, rounds, fc.boolean(), (from, to, before, after, later, isPlanned) => {
      const world = new World(from);
      for (const next of before) world.run(next);
      const clocks = world.track();
      // Each snapshot is taken at another moment after tracking began.
      const bases = world.shards.map((shard, i) => {
        for (const next of after.slice(2 * i, 2 * i + 2)) world.run(next);
        return shard.image();
      });
      for (const next of after.slice(2 * from)) world.run(next);
      for (const round of later) {
        world.endRound();
        for (const next of round) world.run(next);
      }
      world.compare(bases, to, isPlanned ? clocks : undefined, clocks);
    }),
    { numRuns: effort(30, 300) },
  );
});

test('many expiries and earlier rounds stay out of the last patch unless the clocks drift, and none comes early or much later', () => {
  for (const driftMs of [300, 6000]) {
    const world = new World(2);
    const put = (key: string, ttlMs: number): void =>
      world.shards[world.indexOf(key)].atomic(item.put(bytes(key), NOTHING, ttlMs));
    for (let n = 0; n <= EXACT_RECORDS_MAX; n++) put(`key-${n}`, HOUR_MS);
    const [soon, late] = [...'abcdefgh'].filter((key) => world.indexOf(key) === 0);
    put(soon, 12_000);
    put(late, HOUR_MS);
    const clocks = world.track();
    const bases = world.shards.map((shard) => shard.image());
    for (let n = 0; n < 100; n++) put(`moved-in-a-round-${n}`, HOUR_MS);
    world.endRound();
    world.wait(10_000);
    world.shards[1].logTimeMs += driftMs;
    const { images, patchBytes } = world.compare(bases, 1, clocks, clocks);
    assert.is(patchBytes < 100, driftMs === 300);
    const next = Object.assign(new TestShard(), { logTimeMs: world.shards[1].logTimeMs });
    finish(next.machine.restore(storeChunks(images[0])));
    const remainingMs = (key: string): number =>
      readInspection(next.atomic(item.inspect(bytes(key))).results[0]).remainingMs;
    assert.is(remainingMs(soon), 2000);
    const lateMs = remainingMs(late) - (HOUR_MS - 10_000);
    assert.ok(lateMs >= 0 && lateMs <= LATE_MS_MAX, `${lateMs}`);
  }
});

test('the changes are unknown after a restore, and once their keys outgrow their memory', () => {
  const shard = new Shard();
  shard.machine.trackChanges(500);
  for (let n = 0; n < 10; n++) shard.atomic(item.put(bytes('same'), NOTHING));
  assert.ok(shard.machine.changes());
  for (let n = 0; n < 10; n++) shard.atomic(item.put(bytes(`key-${n}`), NOTHING));
  const { machine } = shard;
  assert.is(machine.changes(), undefined);
  machine.trackChanges(500);
  finish(machine.restore(copyChunks(machine.snapshot())));
  assert.is(machine.changes(), undefined);
});

test.run();
