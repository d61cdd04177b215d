import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { RawRing } from '../../../../bench/floors/raw-ring.ts';
import type { Command, Reply } from '../../../../src/api/state-machine.ts';
import { LATEST_LEVEL } from '../../../../src/base/rules.ts';
import { EncodedCommands } from '../../../../src/cli/load/command-table.ts';
import { KEY_BYTES, makeKeyTables } from '../../../../src/cli/load/key-table.ts';
import { createMachine } from '../../../../src/machine/kv/audit.ts';
import { decodeReport, reportQuery } from '../../../../src/machine/kv/audit-report.ts';
import { createMachine as createKv } from '../../../../src/machine/kv/machine.ts';
import { KV_CONFLICT, KV_INCREMENT, KV_OK, KV_PUT, KV_SWAP } from '../../../../src/wire/kv/single-key.ts';

const CLIENT = 77;
const PAYLOAD = 64;
const OFFSET = 32;
const KEYS = 40;

interface Parts {
  mix: EncodedCommands;
  bytes: Uint8Array;
  words: Int32Array;
  /** Applies what stands at OFFSET and hands the reply to the mix. */
  apply(number: number): number;
  report(): ReturnType<typeof decodeReport>;
}

function makeParts(keys = 64, payload = PAYLOAD, seed = 1): Parts {
  const [table] = makeKeyTables(keys, 1, () => 0);
  const mix = new EncodedCommands(table, { payloadBytes: payload, seed, putsPerSwap: 2, auditedClient: CLIENT });
  const machine = createMachine({ groupId: 0, replicaIndex: 0 });
  const bytes = new Uint8Array(OFFSET + ((payload + 7) & ~7));
  const words = new Int32Array(bytes.buffer);
  const replyBytes = new Uint8Array(4096);
  const replyWords = new Int32Array(replyBytes.buffer);
  const command = (length: number): Command => ({
    ...{ bytes, words, offset: OFFSET, length, session: 1, number: 1, logTimeMs: 0, slot: 0 },
  });
  const answer = (): Reply => ({
    bytes: replyBytes,
    words: replyWords,
    offset: 0,
    capacity: replyBytes.length,
    length: 0,
  });
  return {
    mix,
    bytes,
    words,
    apply(number) {
      const reply = answer();
      machine.apply({ ...command(payload), rules: LATEST_LEVEL }, reply);
      mix.learn(number, replyBytes, reply.offset, reply.length);
      return replyWords[0];
    },
    report() {
      const reply = answer();
      bytes.set(reportQuery(), OFFSET);
      machine.query(command(4), reply);
      return decodeReport(replyBytes.slice(0, reply.length));
    },
  };
}

const test = suite('cli/load/command-table');

test('the audit machine counts and digests the encoded commands, and returns only expected replies', () => {
  for (const payload of [64, 67, 256]) {
    const { mix, bytes, words, apply, report } = makeParts(64, payload);
    for (let number = 1; number <= 2000; number++) {
      mix.encode(bytes, words, OFFSET, number);
      apply(number);
    }
    assert.equal(report(), {
      outOfOrder: 0,
      clients: [{ client: CLIENT, count: 2000, lastNumber: 2000, digest: mix.digest }],
    });
    assert.is(mix.failed, 0);
  }
});

test('with one command in flight, every swap has the current revision and succeeds', () => {
  const { mix, bytes, words, apply } = makeParts();
  for (let number = 1; number <= 2000; number++) {
    mix.encode(bytes, words, OFFSET, number);
    apply(number);
  }
  assert.ok(mix.swapped > 300, `${mix.swapped} swapped`);
  assert.is(mix.conflicts, 0);
});

test('a swap at an outdated revision counts as a conflict, and its reply updates the revision', () => {
  const { mix, bytes, words } = makeParts(4);
  const reply = new Uint8Array(16);
  const replyWords = new Int32Array(reply.buffer);
  let swaps = 0;
  for (let number = 1; number <= 200; number++) {
    mix.encode(bytes, words, OFFSET, number);
    const isSwap = (words[(OFFSET + 16) >> 2] & 0xff) === KV_SWAP;
    if (isSwap) swaps += 1;
    replyWords[0] = isSwap ? KV_CONFLICT : KV_OK;
    replyWords[2] = 1234;
    mix.learn(number, reply, 0, 16);
    if (isSwap && swaps > 5) assert.is(words[(OFFSET + 24) >> 2], 1234);
  }
  assert.is(mix.conflicts, swaps);
  assert.is(mix.swapped, 0);
});

test("the demo's mix is half puts, a quarter swaps and a quarter increments, over all keys", () => {
  const { mix, bytes, words } = makeParts();
  const counts = new Map<number, number>();
  const keys = new Set<string>();
  for (let number = 1; number <= 8000; number++) {
    mix.encode(bytes, words, OFFSET, number);
    const op = words[(OFFSET + 16) >> 2] & 0xff;
    counts.set(op, (counts.get(op) ?? 0) + 1);
    const key = OFFSET + (op === KV_PUT ? 24 : 32);
    keys.add(new TextDecoder().decode(bytes.subarray(key, key + KEY_BYTES)));
  }
  const near = (op: number, share: number): boolean => Math.abs((counts.get(op) ?? 0) / 8000 - share) < 0.03;
  assert.ok(near(KV_PUT, 0.5) && near(KV_SWAP, 0.25) && near(KV_INCREMENT, 0.25), JSON.stringify([...counts]));
  assert.is(keys.size, 64);
});

test('numbers beyond 2^32 are encoded whole', () => {
  const { mix, bytes, words } = makeParts();
  mix.encode(bytes, words, OFFSET, 2 ** 40 + 5);
  assert.equal([words[(OFFSET + 8) >> 2], words[(OFFSET + 12) >> 2]], [5, 256]);
});

test('equal seeds produce equal digests, and different seeds different ones', () => {
  const digestOf = (seed: number): number => {
    const { mix, bytes, words } = makeParts(64, PAYLOAD, seed);
    for (let number = 1; number <= 100; number++) mix.encode(bytes, words, OFFSET, number);
    return mix.digest;
  };
  assert.is(digestOf(5), digestOf(5));
  assert.is.not(digestOf(5), digestOf(6));
});

test('unexpected replies are counted', () => {
  const { mix, bytes, words } = makeParts();
  mix.encode(bytes, words, OFFSET, 1);
  mix.learn(1, new Uint8Array(4), 0, 4);
  mix.encode(bytes, words, OFFSET, 2);
  mix.learn(2, Uint8Array.of(9, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0), 0, 16);
  assert.is(mix.failed, 2);
});

function written(table: EncodedCommands): string {
  const words = new Int32Array(PAYLOAD / 4);
  table.next();
  table.write(words, 0);
  return Buffer.from(words.buffer).toString('hex');
}

test('one round sends two commands per key, and the next round repeats them', () => {
  const table = EncodedCommands.ofOneShard(KEYS, PAYLOAD, 1);
  const round = Array.from({ length: 2 * KEYS }, () => written(table));
  assert.is(new Set(round).size, KEYS * 2 - KEYS / 4, 'increments of a key are equal, puts and swaps are not');
  assert.equal(
    Array.from({ length: 2 * KEYS }, () => written(table)),
    round,
    'and the next round sends them again',
  );
});

test('commands have the requested length, from the shortest payload to the longest', () => {
  for (const payload of [48, 1024, 1056, 65_536]) {
    const [command] = EncodedCommands.toPromiseCommands([EncodedCommands.ofOneShard(8, payload, 1)]).commands;
    assert.is(command.length, payload);
  }
});

test('the seed determines the order of the commands', () => {
  const first = (seed: number) => written(EncodedCommands.ofOneShard(KEYS, PAYLOAD, seed));
  assert.is(first(5), first(5));
  assert.not.equal(
    Array.from({ length: 4 }, (_, seed) => first(seed)).every((text) => text === first(0)),
    true,
  );
});

test('each table has the keys of its shard', () => {
  const tables = EncodedCommands.perShard(KEYS, 2, PAYLOAD, 1, (key) => Number(key.at(-1)) % 2);
  const { keys, commands, queries } = EncodedCommands.toPromiseCommands(tables);
  assert.is(keys.length, KEYS);
  assert.is(commands.length, KEYS);
  assert.is(queries.length, KEYS);
  assert.ok(commands.every(({ length }) => length === PAYLOAD));
  assert.equal(
    keys.slice(0, 4).map((key) => Number(key.at(-1)) % 2),
    [0, 1, 0, 1],
  );
});

test('swaps carry the last learned revision, so few of them conflict', () => {
  const keys = 4000;
  const machines = [0, 1, 2].map((replicaIndex) => createKv({ groupId: 0, replicaIndex }));
  const rings = new RawRing(machines, EncodedCommands.ofOneShard(keys, PAYLOAD, 1));
  const commands = rings.run(2 * keys);
  assert.ok(rings.refused / commands < 0.05, `${rings.refused} of ${commands} commands were refused`);
});

test.run();
