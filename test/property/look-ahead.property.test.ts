/**
 * Direct access to the store and its look-ahead change no result. Random machines apply one log through plain kv commands,
 * through direct access, and through direct access with slots that pause at random.
 */

import { deepStrictEqual } from 'node:assert';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES } from '../../src/base/rules.ts';
import { defineMachine } from '../../src/machine/define-machine.ts';
import type { OwnMachine } from '../../src/machine/hosting/adapt-machine.ts';
import { DirectAccess } from '../../src/machine/kv/direct-access.ts';
import { Region } from '../../src/machine/kv/region.ts';
import type { EngineKv } from '../../src/machine/kv-port.ts';
import type { Entry } from '../../src/machine-calls/atomic-calls.ts';
import { TimeSlice } from '../../src/replica/apply/time-slice.ts';
import { encodeTrim, readOutcome } from '../../src/wire/kv/message-commands.ts';
import { encodeRequest } from '../../src/wire/kv/request.ts';
import { kv as commands, KV_OK, KV_REPLY_BYTES } from '../../src/wire/kv/single-key.ts';
import { AppliedMachine } from '../support/applied-machine.ts';
import { add, bankWith, payloadOf, SINGLE } from '../support/atomic-bank.ts';
import { effort } from '../support/effort.ts';
import { MachineCalls } from '../support/machine-calls.ts';
import { codecsOf, definitionOf, historyAfter, payloadsOf, stories } from '../support/random-machines.ts';

const test = suite('property: look-ahead');

type Defined = ConstructorParameters<typeof AppliedMachine>[0];

const open = (machine: Defined, slice?: TimeSlice): AppliedMachine =>
  new AppliedMachine(machine, { shards: 1 }, {}, slice);

/** Stands in for `kv.direct`. It reads with GET, looks nothing up ahead, and leaves every write to a transaction. */
function plainAccess(kv: EngineKv): object {
  const calls = new MachineCalls(kv);
  const access = {
    restores: kv.direct.restores,
    get records() {
      return kv.direct.records;
    },
    ahead: { rowOf: () => -1, read: () => 0, cellOf: () => 0 },
    at: KV_REPLY_BYTES,
    find(words: Int32Array, at: number, length: number, logTimeMs: number): number {
      const reply = calls.query(
        commands.get(new Uint8Array(words.buffer, words.byteOffset + 4 * at, length)),
        logTimeMs,
      );
      const padded = new Int32Array((reply.length + 7) >> 2);
      new Uint8Array(padded.buffer).set(reply);
      Object.assign(access, { region: new Region(padded) });
      return reply[0] === KV_OK ? reply.length - KV_REPLY_BYTES : -1;
    },
    copyValue: DirectAccess.prototype.copyValue,
    prefetch() {},
    applyWrites: () => false,
  };
  return access;
}

function openIndirect(machine: Defined): AppliedMachine {
  const createMachine: Defined['createMachine'] = (options) => {
    const own = machine.createMachine(options) as OwnMachine;
    const attach = own.attachStore?.bind(own);
    own.attachStore = (kv) => {
      const bound = (value: unknown): unknown => (typeof value === 'function' ? value.bind(kv) : value);
      const direct = plainAccess(kv);
      attach?.(new Proxy(kv, { get: (_, name) => (name === 'direct' ? direct : bound(Reflect.get(kv, name))) }));
    };
    return own;
  };
  return open({ ...machine, createMachine });
}

const imageOf = ({ applier }: AppliedMachine): Buffer =>
  Buffer.concat(Array.from({ [Symbol.iterator]: () => applier.image() }, (chunk) => chunk.slice()));

/** A slice that ends after the numbers of clock readings in `gaps`, in turn. */
function sliceOf(gaps: number[]): TimeSlice {
  let [turn, left] = [0, gaps[0]];
  const ms = Float64Array.of(1);
  const read = (): void => {
    ms[0] += 1;
    if (--left > 0) return;
    ms[0] += 1000;
    left = gaps[++turn % gaps.length];
  };
  return new TimeSlice({ ms, read }, 1000);
}

const counter = defineMachine({
  state: 'store',
  apply(state, names: string[]) {
    for (const name of names) state.put(name, (state.get<number>(name) ?? 0) + 1);
  },
  query: (state) => state.get('count'),
});

async function compareStories(): Promise<void> {
  const gaps = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 });
  const property = fc.property(stories, gaps, (story, gaps) => {
    const machine = defineMachine(definitionOf(codecsOf()[story.codec]) as never) as Defined;
    const replicas = [openIndirect(machine), open(machine), open(machine, sliceOf(gaps))];
    const neighbour = open(counter);
    replicas[2].onPause = () => neighbour.propose('a', ['x']);
    for (const replica of replicas) if (story.rules > 1) replica.raiseRules(story.rules);
    let relayed: Uint8Array[] = [];
    for (const batch of story.batches) {
      for (const replica of replicas) replica.logTimeMs += batch.elapsedMs;
      const payloads = payloadsOf(story, batch, replicas[0].logTimeMs);
      const middle = payloads.length >> 1;
      payloads.splice(middle, 0, ...relayed);
      const [expected, whole] = replicas.map((replica) => replica.apply(...payloads));
      deepStrictEqual(whole, expected);
      const trims = relayed.map(() => readOutcome(expected[middle]));
      const [changes, ...others] = replicas.map((replica) => {
        for (const { cursor, deferred } of trims)
          if (cursor !== undefined) replica.apply(encodeTrim(0, cursor, deferred));
        const query = historyAfter(0);
        const bytes = Uint8Array.of(...query, ...new Uint8Array(-query.length & 7));
        replica.applier.queries.run(bytes, new Int32Array(bytes.buffer), 0, query.length, 1 << 20);
        return [
          replica.applier.digest,
          Buffer.from(replica.applier.queries.bytes.subarray(0, replica.applier.queries.length)),
        ];
      });
      for (const other of others) deepStrictEqual(other, changes);
      relayed = replicas[0].machine.messages?.outbox.collect(0, 1 << 16, 1).map((command) => command.slice()) ?? [];
      if (batch.restarts) replicas[1].restart(machine);
    }
    const [expected, ...images] = replicas.map(imageOf);
    for (const image of images) assert.ok(image.equals(expected), 'the snapshots differ');
  });
  // Shrinking a story takes minutes, and the runner would report a hang instead of the seed.
  await fc.assert(property, { numRuns: effort(40, 100), endOnFailure: true });
}

// Each round is a test of its own, because the runner measures progress in finished tests.
for (let round = 1; round <= effort(1, 20); round++)
  test(`replies, digests, changes and snapshots are the same with the look-ahead (round ${round})`, compareStories);

const bankKeys = fc.oneof(
  { weight: 50, arbitrary: fc.constantFrom('a', 'b', 'c', 'd') },
  { weight: 1, arbitrary: fc.constant('long'.repeat(40)) },
);
const entries = fc.tuple(bankKeys, fc.integer({ min: -3, max: 40 })).map(([key, n]): Entry => {
  if (n > 38) return [key, { type: n === 39 ? 'names' : 'effects' }];
  return n === -3 ? add(key, -1e9) : add(key, n, n % 9 === 0 ? `rare${n}` : 'balance');
});
/** A long transaction has more entries than there are rows, together with a few others. */
const long = fc
  .integer({ min: 60, max: 99 })
  .map((length) => [add('a', 1), ...Array.from({ length }, () => add('b', 1))]);
const bankCalls = fc.record({
  list: fc.oneof({ weight: 30, arbitrary: fc.array(entries, { maxLength: 4 }) }, { weight: 1, arbitrary: long }),
  id: fc.option(fc.nat(200), { freq: 2 }),
});

test('transactions among single commands give the same results with the look-ahead', async () => {
  const batches = fc.array(fc.array(bankCalls, { maxLength: 90, size: 'max' }), { minLength: 3, maxLength: 5 });
  const property = fc.property(batches, fc.integer({ min: 1, max: 40 }), (batches, gap) => {
    const replicas = [openIndirect(bankWith()), open(bankWith()), open(bankWith(), sliceOf([gap]))];
    for (const replica of replicas) replica.raiseRules(LATEST_RULES);
    for (const batch of batches) {
      const payloads = batch.map(({ list, id }) => {
        const payload = list.length === 1 ? SINGLE.encodeCommand(...list[0]) : payloadOf(...list);
        return id === null
          ? payload
          : encodeRequest(new Uint8Array(16).fill(id), new Uint8Array(8), 1000, payload).slice();
      });
      const [expected, ...others] = replicas.map((replica) => [replica.apply(...payloads), replica.applier.digest]);
      for (const other of others) deepStrictEqual(other, expected);
    }
    const [expected, ...images] = replicas.map(imageOf);
    for (const image of images) assert.ok(image.equals(expected), 'the snapshots differ');
  });
  await fc.assert(property, { numRuns: effort(25, 1000), endOnFailure: true });
});

/** Returns how many reads of the commands were prefetched. */
function prefetched(replica: AppliedMachine, payloads: Uint8Array[]): number {
  const { findCell } = DirectAccess.prototype;
  let count = 0;
  DirectAccess.prototype.findCell = function (...args) {
    count += 1;
    return findCell.apply(this, args);
  };
  try {
    replica.apply(...payloads);
  } finally {
    DirectAccess.prototype.findCell = findCell;
  }
  return count;
}

test('the frequent names of commands, of commands with ids and of transactions are prefetched', () => {
  const replica = open(counter);
  replica.raiseRules(LATEST_RULES);
  const group = (make: (n: number) => Uint8Array): number =>
    prefetched(
      replica,
      Array.from({ length: 64 }, (_, n) => make(n).slice()),
    );
  const command = (n: number, ...names: string[]): Uint8Array => replica.protocol.encodeCommand(`k${n % 5}`, names);
  assert.is(
    group((n) => command(n, 'count')),
    0,
  );
  assert.is(
    group((n) => command(n, 'count', 'rare')),
    64,
  );
  assert.is(
    group((n) => encodeRequest(new Uint8Array(16).fill(n), new Uint8Array(8), 1000, command(n, 'count'))),
    64,
  );
  assert.is(
    group((n) => payloadOf([`t${n}`, ['count']], ['hot', ['count']])),
    128,
  );
  assert.equal([replica.read('k1'), replica.read('hot')], [39, 64]);
  const later = Array.from({ length: 40 }, () => group((n) => command(n, 'other')));
  assert.equal([later[0], later[39]], [0, 64], 'the names follow a change of the workload');
});

test.run();
