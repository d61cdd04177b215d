/**
 * Runs (machine/kv/command-run) change no result. Random machines apply one log on the TypeScript kv machine, which has
 * no runs, on the native one, and on the native one with slots that pause at random. The tests are skipped without the
 * addon.
 */
import { deepStrictEqual } from 'node:assert';
import fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { LATEST_RULES } from '../../src/base/rules.ts';
import type { Entry } from '../../src/client/atomic-calls.ts';
import { defineMachine } from '../../src/machine/define-machine.ts';
import { encodeTrim, readOutcome } from '../../src/machine/kv/protocol/message-commands.ts';
import { encodeRequest } from '../../src/machine/kv/protocol/request.ts';
import { nativeOpener } from '../../src/machine/native-machine.ts';
import { loadNative, type NativeBinding } from '../../src/platform/addon/binding.ts';
import { BindingScope } from '../../src/platform/addon/scoped-binding.ts';
import { TimeSlice } from '../../src/replica/apply/time-slice.ts';
import { AppliedMachine } from '../support/applied-machine.ts';
import { add, bankWith, payloadOf, SINGLE } from '../support/atomic-bank.ts';
import { effort } from '../support/effort.ts';
import { codecsOf, definitionOf, historyAfter, payloadsOf, stories } from '../support/random-machines.ts';

const { binding } = loadNative('auto');
const test = suite('runs of commands');
const withAddon = binding === undefined ? test.skip : test;

type Defined = ConstructorParameters<typeof AppliedMachine>[0];

function open(machine: Defined, addon?: NativeBinding, slice?: TimeSlice): AppliedMachine {
  const options = { shards: 1, ...(addon && { openNative: nativeOpener(addon, 0, 0) }) };
  return new AppliedMachine(machine, options, {}, slice);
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

function compareStories(): void {
  const gaps = fc.array(fc.integer({ min: 1, max: 40 }), { minLength: 1 });
  const property = fc.property(stories, gaps, (story, gaps) => {
    const scope = new BindingScope(binding as NativeBinding);
    const machine = defineMachine(definitionOf(codecsOf()[story.codec]) as never) as Defined;
    const replicas = [open(machine), open(machine, scope.binding), open(machine, scope.binding, sliceOf(gaps))];
    const neighbour = open(counter, scope.binding);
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
    scope.release();
    for (const image of images) assert.ok(image.equals(expected), 'the snapshots differ');
  });
  // Shrinking a story takes minutes, and the runner would report a hang instead of the seed.
  fc.assert(property, { numRuns: effort(40, 100), endOnFailure: true });
}

// Each round is a test of its own, because the runner measures progress in finished tests.
for (let round = 1; round <= effort(1, 20); round++)
  withAddon(`replies, digests, changes and snapshots are the same with runs (round ${round})`, compareStories);

const bankKeys = fc.oneof(
  { weight: 50, arbitrary: fc.constantFrom('a', 'b', 'c', 'd') },
  { weight: 1, arbitrary: fc.constant('long'.repeat(40)) },
);
const entries = fc.tuple(bankKeys, fc.integer({ min: -3, max: 40 })).map(([key, n]): Entry => {
  if (n > 38) return [key, { type: n === 39 ? 'names' : 'effects' }];
  return n === -3 ? add(key, -1e9) : add(key, n, n % 9 === 0 ? `rare${n}` : 'balance');
});
/** A long transaction has more entries than a run has rows. */
const long = fc
  .integer({ min: 60, max: 99 })
  .map((length) => [add('a', 1), ...Array.from({ length }, () => add('b', 1))]);
const bankCalls = fc.record({
  list: fc.oneof({ weight: 30, arbitrary: fc.array(entries, { maxLength: 4 }) }, { weight: 1, arbitrary: long }),
  id: fc.option(fc.nat(200), { freq: 2 }),
});

withAddon('transactions among single commands give the same results with runs', () => {
  const batches = fc.array(fc.array(bankCalls, { maxLength: 90, size: 'max' }), { minLength: 3, maxLength: 5 });
  const property = fc.property(batches, fc.integer({ min: 1, max: 40 }), (batches, gap) => {
    const scope = new BindingScope(binding as NativeBinding);
    const replicas = [
      open(bankWith()),
      open(bankWith(), scope.binding),
      open(bankWith(), scope.binding, sliceOf([gap])),
    ];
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
    scope.release();
    for (const image of images) assert.ok(image.equals(expected), 'the snapshots differ');
  });
  fc.assert(property, { numRuns: effort(25, 1000), endOnFailure: true });
});

/** Returns a replica that has learned which names its commands read, and the log of its calls to the addon. */
function counted(machine: Defined = counter): {
  replica: AppliedMachine;
  calls: string[];
  command(key: string, ...names: string[]): Uint8Array;
} {
  const calls: string[] = [];
  const addon = { ...binding } as Record<string, (...args: unknown[]) => unknown>;
  for (const name of ['ReadAhead', 'ApplyPending', 'PortQuery', 'PortApply']) {
    const call = addon[`machine${name}`];
    addon[`machine${name}`] = (...args) => calls.push(name) && call(...args);
  }
  const replica = open(machine, addon as unknown as NativeBinding);
  replica.raiseRules(LATEST_RULES);
  const command = (key: string, ...names: string[]): Uint8Array => replica.protocol.encodeCommand(key, names);
  replica.apply(encodeRequest(new Uint8Array(16), new Uint8Array(8), 1000, command('k')));
  replica.apply(...Array.from({ length: 64 }, () => command('k', 'count')));
  calls.length = 0;
  return { replica, calls, command };
}

withAddon('a group of commands with ids costs two calls, and so does a single command', () => {
  const { replica, calls, command } = counted();
  const withId = (n: number): Uint8Array =>
    encodeRequest(new Uint8Array(16).fill(n), new Uint8Array(8), 1000, command(`k${n % 5}`, 'count')).slice();
  replica.apply(...Array.from({ length: 64 }, (_, i) => withId(i + 1)));
  replica.apply(command('k1', 'count'));
  assert.equal(calls, ['ReadAhead', 'ApplyPending', 'ReadAhead', 'ApplyPending']);
  assert.is(replica.read('k1'), 14);
});

withAddon('transactions share runs too, and one with too many keys for a run ends it', () => {
  const { replica, calls } = counted();
  const counting = (...keys: string[]): Uint8Array => payloadOf(...keys.map((key): Entry => [key, ['count']]));
  replica.apply(...Array.from({ length: 64 }, (_, i) => counting(`k${i}`, 'hot')));
  assert.equal(calls.splice(0), ['ReadAhead', 'ApplyPending', 'ReadAhead', 'ApplyPending']);
  replica.apply(counting('first', ...Array<string>(70).fill('hot')), counting('hot'));
  assert.equal([calls.includes('PortApply'), replica.read('hot')], [true, 135]);
});

withAddon('a timer with a delay does not end the run', () => {
  const { replica, calls, command } = counted(
    defineMachine({
      state: 'store',
      apply: (_state, _command, context) => context.setTimer('later', 60_000),
      query: () => null,
      onTimer() {},
    }),
  );
  replica.apply(command('a'), command('b'), command('a'));
  assert.equal([calls.includes('ApplyPending'), calls.includes('PortApply')], [true, false]);
});

withAddon('another name waits only for the writes under its own routing key', () => {
  const { replica, calls, command } = counted();
  replica.apply(command('a', 'rare'), command('b', 'rare'), command('a', 'rare'));
  assert.equal(calls, ['ReadAhead', 'PortQuery', 'PortQuery', 'ApplyPending', 'PortQuery', 'ApplyPending']);
});

withAddon('the names follow a change of the workload', () => {
  const { replica, calls, command } = counted();
  for (let i = 0; i < 40; i++) {
    calls.length = 0;
    replica.apply(...Array.from({ length: 64 }, () => command('k', 'other')));
  }
  assert.equal(calls, ['ReadAhead', 'ApplyPending']);
});

test.run();
