/**
 * Compares the native kv machine with the TypeScript one. The same commands, including damaged ones, must give
 * identical replies, digests and images in batches of any size, and each machine must restore the other's image. The
 * tests are skipped without the addon.
 */

import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { HostedMachine } from '../../src/machine/hosted-machine.ts';
import { createMachine } from '../../src/machine/kv/builtin.ts';
import { KvMachine } from '../../src/machine/kv/machine.ts';
import {
  calendar,
  encodeAtomic,
  encodeChanges,
  encodeHistory,
  encodeInfo,
  encodeOnce,
  encodeRange,
  encodeUpgrade,
  item,
  leased,
} from '../../src/machine/kv/protocol/encode.ts';
import { IDEMPOTENT_GUARDED } from '../../src/machine/kv/protocol/layout.ts';
import { leaseKey, parkedKey } from '../../src/machine/kv/protocol/reserved-keys.ts';
import { encodeRun } from '../../src/machine/kv/protocol/run.ts';
import { kv } from '../../src/machine/kv/protocol/single-key.ts';
import { NativeMachine, nativeOpener } from '../../src/machine/native-machine.ts';
import { loadNative } from '../../src/platform/addon/binding.ts';
import { Applier } from '../../src/replica/apply/applier.ts';
import { SessionTable } from '../../src/replica/apply/session-table.ts';
import { BatchWriter } from '../support/batch-writer.ts';
import { encodeIdempotent } from '../support/encode-idempotent.ts';
import { encodePuts } from '../support/encode-puts.ts';
import { check, operation } from '../support/kv-steps.ts';
import { MachineCalls } from '../support/machine-calls.ts';
import { runSteps } from '../support/run-steps.ts';

const { binding } = loadNative('auto');
const ROOM = 1 << 20;

function makeNative(): HostedMachine {
  const machine = createMachine({ groupId: 0, replicaIndex: 0, openNative: nativeOpener(binding, 0, 0) });
  assert.instance(machine, NativeMachine);
  return machine;
}

/** A machine with the applier that feeds it batches. */
class Replica {
  machine: HostedMachine;
  readonly sessions = new SessionTable();
  applier: Applier;
  #slot = 0;

  constructor(machine: HostedMachine) {
    this.machine = machine;
    this.applier = new Applier(machine, this.sessions);
    const opening = new BatchWriter().begin(0).openSession(1, 0);
    this.applier.applyValue(opening.bytes, opening.words, opening.offset, opening.length, this.#slot++);
  }

  apply(value: BatchWriter): void {
    this.applier.applyValue(value.bytes, value.words, value.offset, value.length, this.#slot++);
  }

  image(): Uint8Array {
    const chunks: Uint8Array[] = [];
    for (const chunk of this.machine.snapshot()) chunks.push(chunk.slice());
    return Buffer.concat(chunks);
  }
}

class Pair {
  readonly portable = new Replica(new KvMachine());
  readonly native = new Replica(makeNative());
  readonly #room = new Uint8Array(new SharedArrayBuffer(ROOM));
  #number = 1;
  #nowMs = 1;

  apply(commands: readonly Uint8Array[], elapsedMs: number): void {
    this.#nowMs += elapsedMs;
    const value = new BatchWriter();
    value.bytes = this.#room;
    value.words = new Int32Array(value.bytes.buffer);
    value.begin(this.#nowMs);
    const session = this.native.sessions.findByNonce(1, 0);
    for (const command of commands) value.command(session, this.#number++, command);
    this.portable.apply(value);
    this.native.apply(value);
    assert.is(this.native.applier.digest, this.portable.applier.digest);
    assert.is(this.native.machine.dueMs?.(), this.portable.machine.dueMs?.());
  }

  setCalendar(unixMs: number): void {
    for (const { machine } of [this.portable, this.native]) machine.setCalendar?.(unixMs, this.#nowMs);
  }

  compare(keys: readonly string[]): void {
    assert.ok(Buffer.compare(this.native.image(), this.portable.image()) === 0, 'images are equal');
    const [one, other] = [new MachineCalls(this.native.machine), new MachineCalls(this.portable.machine)];
    const queries = [...keys.map((key) => kv.get(key)), encodeHistory(0), encodeHistory(3, 1)];
    const ends = [new Uint8Array(), Buffer.from('key-2'), Buffer.from('k\0')];
    for (const from of ends)
      for (const to of ends)
        for (const flags of [0, 1, 2, 4, 5, 8]) queries.push(encodeRange(from, to, 3 * flags, flags));
    for (const from of ends) for (const to of ends) queries.push(encodeChanges(3, 1, [{ from, to }], to.length > 2));
    queries.push(encodeInfo(), encodeAtomic([], [item.first(ends[0], ends[0]), item.inspect(ends[1])]));
    for (const query of queries) assert.equal(one.query(query, this.#nowMs), other.query(query, this.#nowMs));
  }

  /** Restores each machine from the other's image, which is read while `commands` are applied. */
  exchange(commands: readonly Uint8Array[]): void {
    const images = [this.portable, this.native].map(({ machine }) => machine.snapshot()[Symbol.iterator]());
    const chunks = images.map((image) => [image.next().value.slice()]);
    this.apply(commands, 1);
    for (const [i, image] of images.entries())
      for (let next = image.next(); next.done !== true; next = image.next()) chunks[i]?.push(next.value.slice());
    assert.equal(chunks[0], chunks[1]);
    runSteps(this.native.machine.restore(chunks[0] as Uint8Array[]) ?? []);
    runSteps(this.portable.machine.restore(chunks[1] as Uint8Array[]) ?? []);
    this.compare([]);
  }
}

const key = fc.oneof(
  { weight: 6, arbitrary: fc.integer({ min: 0, max: 40 }).map((n) => `key-${n}`) },
  { weight: 1, arbitrary: fc.string({ minLength: 1, maxLength: 60 }).filter((text) => Buffer.byteLength(text) > 0) },
);
const value = fc.oneof(
  { weight: 5, arbitrary: fc.uint8Array({ maxLength: 60 }) },
  { weight: 1, arbitrary: fc.integer({ min: 0, max: 9000 }).map((length) => new Uint8Array(length).fill(length)) },
);
const number = fc.oneof(fc.integer(), fc.constantFrom(2 ** 53 - 1, -(2 ** 53) + 1, 2 ** 40, 0));

const wellFormed = fc.oneof(
  fc.tuple(key, value, fc.constantFrom(0, 0, 0, 1, 5, 30)).map(([name, bytes, ttl]) => kv.put(name, bytes, ttl)),
  key.map((name) => kv.get(name)),
  key.map((name) => kv.delete(name)),
  fc.tuple(key, fc.nat(40), value).map(([name, expected, bytes]) => kv.compareAndSwap(name, expected, bytes)),
  fc.tuple(key, number).map(([name, delta]) => kv.increment(name, delta)),
);

const atomic = fc
  .tuple(
    fc.array(check, { maxLength: 2 }),
    fc.array(operation, { maxLength: 5 }),
    fc.array(operation, { maxLength: 2 }),
  )
  .map(([checks, operations, others]) => encodeAtomic(checks, operations, others));

/** There are few ids, so that some commands arrive twice. */
const once = fc
  .tuple(fc.nat(5), fc.constantFrom(1, 30, 1000), fc.oneof(wellFormed, atomic))
  .map(([id, keptMs, inner]) => encodeOnce(new Uint8Array(16).fill(id), keptMs, inner));

/** Commands that are truncated, have one byte changed, or are random bytes. */
const damaged = fc.oneof(
  fc
    .tuple(fc.oneof(wellFormed, atomic, fc.constant(encodeUpgrade())), fc.nat(90))
    .map(([command, length]) => command.slice(0, length)),
  fc
    .tuple(fc.oneof(wellFormed, atomic, fc.constant(encodeUpgrade())), fc.nat(60), fc.nat(255))
    .map(([command, at, byte]) => {
      const copy = command.slice();
      copy[at % copy.length] = byte;
      return copy;
    }),
  fc.uint8Array({ maxLength: 40 }),
);
const command = fc.oneof(
  { weight: 12, arbitrary: wellFormed },
  { weight: 2, arbitrary: damaged },
  { weight: 3, arbitrary: atomic },
  { weight: 1, arbitrary: once },
  { weight: 1, arbitrary: fc.constant(encodeUpgrade()) },
);
const batch = fc.record({ commands: fc.array(command, { maxLength: 90 }), elapsedMs: fc.constantFrom(0, 1, 7, 40) });

const plainKey = fc.nat(4).map((n): Uint8Array => Buffer.from(`key-${n}`));
const anyKey = fc.oneof(
  plainKey,
  plainKey,
  fc.constantFrom(leaseKey(2), leaseKey(3)),
  plainKey.map((name) => parkedKey(1, name)),
);
const end = fc.oneof(anyKey, fc.constant(new Uint8Array()));
const ttl = fc.constantFrom(0, -1, 3, 50, leased(2), leased(3), calendar(20), calendar(90));
const digits = fc
  .oneof(fc.bigInt(-(2n ** 63n) - 2n, 2n ** 63n + 2n), fc.integer(), fc.constantFrom('007', '-0', ''))
  .map((n): Uint8Array => Buffer.from(String(n)));
const latestCheck = fc.oneof(
  anyKey.map(item.present),
  fc.tuple(end, end).map(([from, to]) => item.empty(from, to)),
  digits.map((text) => item.uniform(Buffer.from('key'), text)),
  anyKey.map((name) => item.not(item.expiryIs(name, 0))),
  anyKey.map((name) => item.expiresWithin(name, 10)),
);
const QUEUE = Buffer.from('q');
const jobKey = fc
  .tuple(fc.constantFrom('wait/', 'wait/', 'wait/', 'job/', 'taken/', 'later/'), fc.constantFrom('', '1', '22', '333'))
  .map(([kind, place]): Uint8Array => Buffer.from(`q${kind}${place}`));
const jobValue = fc.oneof(
  digits,
  fc.constantFrom('{"attempt":0}', '{"attempt":99}', '}').map((text) => Buffer.from(text)),
);
const latestOperation = fc.oneof(
  { weight: 4, arbitrary: fc.tuple(anyKey, digits, ttl).map(([name, text, ms]) => item.put(name, text, ms)) },
  fc.tuple(anyKey, ttl).map(([name, ms]) => item.touch(name, ms)),
  fc.tuple(anyKey, fc.constantFrom(item.get, item.delete, item.inspect)).map(([name, make]) => make(name)),
  fc.tuple(end, end, fc.constantFrom(item.first, item.last, item.clear)).map(([from, to, make]) => make(from, to)),
  fc.tuple(latestCheck, fc.nat(2)).map(([condition, count]) => item.guard(condition, count)),
  fc.tuple(anyKey, digits, ttl).map(([name, text, ms]) => item.append(name, text, ms)),
  fc
    .tuple(anyKey, digits, fc.nat(6))
    .map(([name, text, at]) => item.stamp(name, Buffer.concat([text, Buffer.alloc(20)]), at)),
  { weight: 4, arbitrary: fc.tuple(jobKey, jobValue, ttl).map(([name, text, ms]) => item.put(name, text, ms)) },
  fc.tuple(fc.nat(3), fc.constantFrom(3, 50)).map(([count, ms]) => item.claim(QUEUE, count, ms)),
  fc
    .tuple(anyKey, fc.integer({ min: -1, max: 99 }), digits)
    .map(([name, at, text]) => item.splice(name, at, text, 110)),
  fc.tuple(anyKey, digits, ttl).map(([name, text, ms]) => item.add(name, text, ms)),
  fc
    .tuple(anyKey, anyKey, ttl, fc.constantFrom(item.copy, item.move))
    .map(([from, to, ms, make]) => make(from, to, ms)),
  fc.nat(100).map(item.clock),
);
const latestAtomic = fc
  .tuple(fc.array(latestCheck, { maxLength: 1 }), fc.array(latestOperation, { maxLength: 6 }))
  .map(([checks, operations]) => encodeAtomic(checks, operations, operations.slice(1)));
const puts = fc.array(fc.tuple(key, value), { maxLength: 4 }).map(encodePuts);
const idempotent = fc
  .tuple(fc.nat(5), fc.nat(1), fc.oneof(wellFormed, atomic, latestAtomic, puts), fc.constantFrom(0, IDEMPOTENT_GUARDED))
  .map(([id, print, inner, flags]) =>
    encodeIdempotent(new Uint8Array(16).fill(id), new Uint8Array(8).fill(print), 30, inner, flags),
  );
const run = fc
  .tuple(
    fc.nat(2),
    fc.nat(4),
    fc.nat(200),
    fc.array(fc.oneof(command, latestAtomic, idempotent, puts), { maxLength: 4 }),
  )
  .map(([slot, count, deadlineMs, inner]) =>
    encodeRun({ client: new Uint8Array(16), slot, number: count, deadlineMs, after: [0, 1, 2][deadlineMs % 5] }, inner),
  );
const latest = fc.oneof(latestAtomic, latestAtomic, latestAtomic, idempotent, run, puts);
const latestDamaged = fc
  .tuple(latest, fc.nat(200), fc.nat(255))
  .map(([bytes, at, byte]) => bytes.with(at % bytes.length, byte));
const latestCommands = fc.array(fc.oneof(latest, latest, latest, latestDamaged, command), {
  maxLength: 40,
  size: 'max',
});

const test = suite('property: native kv');

if (binding === undefined) {
  test.skip('needs the addon', () => {});
} else {
  test("the native and the portable machine give equal replies, digests and images, and restore each other's images", () => {
    fc.assert(
      fc.property(fc.array(batch, { maxLength: 12 }), fc.nat(12), (batches, at) => {
        const pair = new Pair();
        for (const [i, { commands, elapsedMs }] of batches.entries()) {
          if (i === at) pair.exchange(commands);
          pair.apply(commands, elapsedMs);
        }
        pair.compare(['key-1', 'key-2', 'key-40', 'none']);
      }),
      { numRuns: 150 },
    );
  });

  test('versions 3 and 4 give the same replies and images in both machines, before and after their upgrades', () => {
    fc.assert(
      fc.property(
        fc.array(latestCommands, { minLength: 6, maxLength: 8 }),
        fc.constantFrom(2, 3, 5),
        (batches, raisedAt) => {
          const pair = new Pair();
          for (const [i, commands] of batches.entries()) {
            if (i < 2) pair.apply([encodeUpgrade(2 + i)], 0);
            if (i === raisedAt) pair.apply([encodeUpgrade(4)], 0);
            if (i === 4) pair.exchange(commands);
            pair.setCalendar(13 * i + 1);
            pair.apply(commands, 3 * i);
          }
          pair.compare(['key-1', 'key-2']);
        },
      ),
      { numRuns: 40 },
    );
  });

  test('both machines stay equal while the hash table grows, shrinks and is rebuilt, also during a snapshot', () => {
    const pair = new Pair();
    for (let round = 0; round < 60; round++) {
      const commands = Array.from({ length: 1000 }, (_, i) => {
        const name = `key-${(round * 400 + i * 7) % 9000}`;
        return i % 5 === 0 ? kv.delete(name) : kv.put(name, new Uint8Array((i * 13) % 90), i % 11 === 0 ? 3 : 0);
      });
      if (round % 20 === 7) pair.exchange(commands);
      else pair.apply(commands, 1);
    }
    pair.compare(['key-7', 'key-14']);
  });

  test('both machines stay equal when history overflows, keys expire and images span many chunks', () => {
    const pair = new Pair();
    pair.apply([kv.put('before', 'the upgrade', 9), encodeUpgrade()], 1);
    for (let round = 0; round < 30; round++) {
      const commands = Array.from({ length: 300 }, (_, i) => {
        const name = `key-${(round * 97 + i * 7) % 1500}`;
        return i % 5 === 0
          ? kv.delete(name)
          : kv.put(name, new Uint8Array((i * 37) % 1500), i % 3 === 0 ? 1 + (i % 9) : 0);
      });
      if (round % 10 === 7) pair.exchange(commands);
      else pair.apply(commands, 1);
    }
    pair.compare(['key-7', 'key-14']);
  });

  test('memory follows the live state when value sizes change, and the values stay intact', () => {
    const pair = new Pair();
    pair.apply([encodeUpgrade()], 1);
    const shares = [1000, 100, 4000, 9000, 300, 20_000, 45_000, 600].map((size, round) => {
      const names = Array.from({ length: Math.floor(4e6 / (size + 40)) }, (_, i) => `${round}-${i}`);
      const write = (make: (name: string, i: number) => Uint8Array) => {
        for (let at = 0; at < names.length; at += 16)
          pair.apply(
            names.slice(at, at + 16).map((name, i) => make(name, at + i)),
            0,
          );
      };
      write((name, i) => kv.put(name, new Uint8Array(size).fill(i), i % 2 === 0 ? 9 : 0));
      const calls = new MachineCalls(pair.portable.machine);
      for (let i = 0; i < names.length; i += 7)
        assert.is(Buffer.compare(calls.query(kv.get(names[i])).subarray(16), new Uint8Array(size).fill(i)), 0);
      assert.is(Buffer.compare(pair.native.image(), pair.portable.image()), 0);
      const full = [pair.portable, pair.native].map(({ machine }) => machine.memoryShare?.() as number);
      write((name) => (size > 5000 ? kv.put(name, 'shrunk', 9) : kv.delete(name)));
      return full;
    });
    for (const side of [0, 1]) assert.ok((shares.at(-1)?.[side] as number) < 1.5 * shares[0][side], `${shares}`);
  });

  test('the bytes in use and the key count follow puts, restores, deletes and expiries', () => {
    for (const version of [1, 4]) {
      const pair = new Pair();
      const usage = () =>
        [pair.portable.machine as KvMachine, pair.native.machine as NativeMachine].map((machine) => ({
          keys: machine.storeKeys(),
          megabytes: Math.round((machine.memoryShare() * 2 ** 33) / 1e6),
          bytes: machine.storeBytes(),
        }));
      const names = Array.from({ length: 250 }, (_, i) => `key-${i}`);
      if (version > 1) pair.apply([encodeUpgrade(version)], 1);
      pair.apply(
        names.map((name, i) => kv.put(name, new Uint8Array(4000), i % 2 === 0 ? 50 : 0)),
        1,
      );
      const full = usage();
      for (const { keys, megabytes } of full) assert.equal([keys, megabytes], [250, 1]);
      pair.exchange([]);
      assert.equal(usage(), full);
      pair.apply(
        names.filter((_, i) => i % 2 === 1).map((name) => kv.delete(name)),
        1,
      );
      for (const { machine } of [pair.portable, pair.native]) machine.elapse?.(100);
      for (const [side, { keys, megabytes, bytes }] of usage().entries()) {
        assert.equal([keys, megabytes], [0, 0]);
        assert.ok(bytes < full[side].bytes - 1e6);
      }
    }
  });

  test('both machines reject a reply whose length exceeds 32 bits as too long', () => {
    const pair = new Pair();
    const name = Buffer.from('long');
    // 8,192 results of 2^19 bytes each: 2^32 in all.
    pair.apply([encodeUpgrade(), kv.put('long', new Uint8Array(2 ** 19 - 16))], 1);
    pair.apply(
      [
        encodeAtomic(
          [],
          Array.from({ length: 2 ** 13 }, () => item.get(name)),
        ),
      ],
      1,
    );
    pair.compare([]);
  });
}

test.run();
