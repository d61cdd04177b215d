/**
 * Random stores go through random chains of shard counts, with writes and passing time in between. After every change
 * they must equal a model that has one clock and no shards.
 */
import { createHash } from 'node:crypto';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { HASH_RANGE, hashOfAsciiKey, shardOf } from '../../src/api/routing.ts';
import { byteKeys, recipeKeys, textKeys } from '../../src/store/keyspace.ts';
import { readAtomic, readHistory, readInspection, readRange } from '../../src/wire/kv/decode.ts';
import {
  calendar,
  encodeAtomic,
  encodeHistory,
  encodeOnce,
  encodeRange,
  item,
  leased,
} from '../../src/wire/kv/encode.ts';
import { RANGE_KEYS } from '../../src/wire/kv/layout.ts';
import { leaseKey, parkedKey } from '../../src/wire/kv/reserved-keys.ts';
import { encodeRun } from '../../src/wire/kv/run.ts';
import { KV_NOT_FOUND, KV_OK } from '../../src/wire/kv/single-key.ts';
import { effort } from '../support/effort.ts';
import { ShardSet } from '../support/shard-set.ts';

const EPOCH_MS = 1_800_000_000_000;
const FOREVER_MS = 2 ** 30;
const RATE_HOLDS_US = 5_000_000;
const NOTHING = new Uint8Array();

interface Key {
  route: string;
  stored: Uint8Array;
}

const name = fc.oneof(
  fc.constantFrom('a', 'b', '{t}1', 'x{t}', '{}a', '{é}1', 'ü', '{a{b}', '}{c}', '😀'),
  fc.string({ minLength: 1, maxLength: 9 }),
);
const inSpace = (space: ReturnType<typeof textKeys>, key: string | Uint8Array): Key => ({
  route: space.route(key),
  stored: space.encode(key),
});
const key = fc.oneof(
  name.map((text) => inSpace(textKeys(''), text)),
  fc.uint8Array({ minLength: 1, maxLength: 300 }).map((bytes) => inSpace(byteKeys(''), bytes)),
  fc.tuple(fc.constantFrom('lock', 'queue'), name, name).map(([kind, of, text]) => inSpace(recipeKeys(kind, of), text)),
);
const value = fc.oneof(
  { weight: 20, arbitrary: fc.uint8Array({ maxLength: 20 }) },
  { weight: 1, arbitrary: fc.constant(new Uint8Array(40_001).fill(7)) },
);
const ms = fc.integer({ min: 1, max: 5000 });
const expiry = fc.constantFrom('none', 'ttl', 'date', 'lease', 'parked');
const step = fc.oneof(
  { weight: 8, arbitrary: fc.record({ kind: fc.constant('put'), key, value, expiry, ms }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('delete'), key }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constantFrom('id', 'run'), name }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('take'), name: fc.constantFrom('a', 'b', 'é'), ms }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('wait'), ms }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('reshard'), to: fc.integer({ min: 1, max: 12 }) }) },
);
type Step = typeof step extends fc.Arbitrary<infer Value> ? Value : never;

interface Expected extends Key {
  value: Uint8Array;
  /** Undefined if the machine assigned it when a parked key moved back. */
  revision: number | undefined;
  endMs: number;
  /** The key to which a parked key moves back. */
  back?: Uint8Array;
}

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');

class World {
  #set: ShardSet;
  #nowMs = 0;
  readonly #keys = new Map<string, Expected>();
  /** The time at which each rate limiter's bucket is full again. */
  readonly #fullMs = new Map<string, number>();
  readonly #repeatable: { route: string; command: Uint8Array; reply: Uint8Array }[] = [];
  /** The highest revision so far, and the highest before the last change of the count. */
  #highest = 0;
  #floor = 0;
  #serial = 1;

  constructor(shards: number, byTag: boolean) {
    this.#set = new ShardSet(shards, 3, byTag);
    for (const [index, shard] of this.#set.shards.entries()) {
      // Every shard starts at another log time.
      shard.logTimeMs = ((index * 7) % 5) * 977_000;
      shard.machine.setCalendar(EPOCH_MS, shard.logTimeMs);
    }
  }

  run(next: Step): void {
    if (next.kind === 'put') this.#put(next);
    else if (next.kind === 'take') this.#take(next.name, next.ms);
    else if (next.kind === 'wait') this.#wait(next.ms);
    else if (next.kind === 'reshard') this.reshard(next.to);
    else if (next.kind === 'delete') {
      this.#set.of(next.key.route).atomic(item.delete(next.key.stored));
      this.#keys.delete(hex(next.key.stored));
    } else this.#once(next.kind, next.name);
  }

  #put({ key: { route, stored: plain }, value, expiry, ms }: Extract<Step, { kind: 'put' }>): void {
    const stored = expiry === 'parked' ? parkedKey(1, plain) : plain;
    const lease = ++this.#serial;
    const ttl = { none: 0, ttl: ms, parked: ms, date: calendar(EPOCH_MS + this.#nowMs + ms), lease: leased(lease) };
    const grant = expiry === 'lease' ? [item.put(leaseKey(lease), NOTHING, ms)] : [];
    const { revision } = this.#set.of(route).atomic(...grant, item.put(stored, value, ttl[expiry]));
    assert.ok(revision > this.#floor, 'a new revision is above all revisions of the old shards');
    this.#highest = Math.max(this.#highest, revision);
    const endMs = expiry === 'none' ? Number.POSITIVE_INFINITY : this.#nowMs + ms;
    this.#keys.set(hex(stored), { route, stored, value, revision, endMs, ...(expiry === 'parked' && { back: plain }) });
  }

  #take(user: string, costMs: number): void {
    const { route, stored } = inSpace(recipeKeys('rate', 'api'), user);
    const fullMs = Math.max(this.#fullMs.get(user) ?? 0, this.#nowMs) + costMs;
    const [result] = this.#set.of(route).atomic(item.take(stored, 1000 * costMs, RATE_HOLDS_US)).results;
    assert.is(Number(Buffer.from(result.value)), 1000 * (fullMs - this.#nowMs));
    if (result.status === KV_OK) this.#fullMs.set(user, fullMs);
  }

  /** Applies a write that must never be applied again. */
  #once(kind: 'id' | 'run', route: string): void {
    const id = createHash('md5')
      .update(`${++this.#serial}`)
      .digest();
    const { stored } = inSpace(textKeys(''), route);
    const put = encodeAtomic([], [item.put(stored, id)]);
    const run = { client: id, slot: 0, number: 1, deadlineMs: FOREVER_MS };
    const command = kind === 'id' ? encodeOnce(id, FOREVER_MS, put) : encodeRun(run, [put]);
    const reply = this.#set
      .of(route)
      .call('apply', command)
      .subarray(kind === 'id' ? 0 : 20);
    const { revision } = readAtomic(reply);
    this.#keys.set(hex(stored), { route, stored, value: id, revision, endMs: Number.POSITIVE_INFINITY });
    this.#repeatable.push({ route, command, reply });
  }

  #wait(passedMs: number): void {
    this.#nowMs += passedMs;
    this.#set.advance(passedMs);
    const due = [...this.#keys.values()].filter(({ endMs }) => endMs <= this.#nowMs);
    // Whether a key expires before or after a parked key moves back to it, the parked value remains.
    for (const { stored } of due) this.#keys.delete(hex(stored));
    for (const { back, route, value } of due) {
      if (back !== undefined)
        this.#keys.set(hex(back), { route, stored: back, value, revision: undefined, endMs: Number.POSITIVE_INFINITY });
    }
  }

  reshard(to: number): void {
    this.#set = this.#set.reshard(to);
    this.#floor = this.#highest;
    for (const { route, command, reply } of this.#repeatable)
      assert.is(hex(this.#set.of(route).call('apply', command).subarray(-reply.length)), hex(reply));
    for (const { route, stored, value, revision, endMs } of this.#keys.values()) {
      const [found, inspected] = this.#set.of(route).atomic(item.get(stored), item.inspect(stored)).results;
      assert.is(found.status, KV_OK, route);
      assert.is(hex(found.value), hex(value));
      assert.is(found.revision, revision ?? found.revision);
      assert.is(readInspection(inspected).remainingMs, Number.isFinite(endMs) ? endMs - this.#nowMs : -1);
    }
    assert.equal(this.#storedKeys(), [...this.#keys.keys()].sort());
    for (const shard of this.#set.shards)
      assert.is(readHistory(shard.call('query', encodeHistory(this.#floor))).status, KV_NOT_FOUND);
  }

  /** The keys of all shards, without the records of ids, leases, runs and rate limiters. */
  #storedKeys(): string[] {
    const all = this.#set.shards.flatMap(
      (shard) => readRange(shard.call('query', encodeRange(NOTHING, NOTHING, 0, RANGE_KEYS))).entries,
    );
    const names = all.map(({ key: stored }) => hex(stored));
    return names.filter((stored) => !/^ff73796e6f6400(00|01|03|72617465)/.test(stored)).sort();
  }
}

const test = suite('property: resharding');

test('a store equals its model after any chain of shard counts', async () => {
  const counts = fc.integer({ min: 1, max: 12 });
  await fc.assert(
    fc.property(
      counts,
      fc.boolean(),
      fc.array(step, { maxLength: 60, size: 'max' }),
      counts,
      (from, byTag, steps, to) => {
        const world = new World(from, byTag);
        for (const next of steps) world.run(next);
        world.reshard(to);
        world.run({ kind: 'wait', ms: 2500 });
        world.reshard(from);
      },
    ),
    { numRuns: effort(25, 100) },
  );
});

test('the hash of an ASCII key in bytes is that of the string, and other keys are left to the string path', async () => {
  const text = fc.string({ unit: fc.constantFrom('{', '}', 'a', '|', '\0', '\x7f', 'é'), minLength: 1 });
  await fc.assert(
    fc.property(text, fc.boolean(), (route, byTag) => {
      const bytes = Buffer.from(`{${route}}`);
      const expected = route.includes('é') ? -1 : shardOf(route, { shards: HASH_RANGE, byTag });
      assert.is(hashOfAsciiKey(bytes, 1, bytes.length - 1, byTag), expected);
    }),
    { numRuns: 1000 },
  );
});

test.run();
