/** Migrations: each step runs once, in pauses, by the rules of the release that logged the switch. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine, type StoreMachineDefinition } from '../../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import type { MachineFailure } from '../../../../src/replica/apply/applier.ts';
import { longCall } from '../../../../src/replica/apply/long-call.ts';
import { encodeHead, IMAGE_HEAD_BYTES } from '../../../../src/replica/apply/machine-version.ts';
import { sidecarPrefix } from '../../../../src/wire/kv/layout.ts';
import { kv } from '../../../../src/wire/kv/single-key.ts';
import { AppliedMachine, START_MS } from '../../../support/applied-machine.ts';

const test = suite('replica/apply/machine-version');

type Command = { price: number; ttlMs?: number; count?: number };
type Migrations = Pick<StoreMachineDefinition<Command, unknown, unknown>, 'migrations'>;
const shop = (version: number, rest: Migrations = {}) =>
  defineMachine<Command, unknown, unknown>({
    state: 'store',
    version,
    apply(state, { price, ttlMs, count = 0 }, context) {
      for (let i = 0; i < count; i++) state.put(`item/${i}`, price, { ttlMs });
      state.put('price', price, { ttlMs });
      return context.version;
    },
    query: (state) => [state.get('price'), state.ttlMs('price') ?? 'permanent'],
    ...rest,
  });

/** Returns a replica that has stored the price 5 under version 1, and now runs `next`. */
function upgraded(next: ReturnType<typeof shop>, ttlMs = 1000): AppliedMachine {
  const replica = new AppliedMachine(shop(1));
  replica.switchTo(1);
  replica.propose('a', { price: 5, ttlMs });
  replica.restart(next);
  return replica;
}

const THIRD = shop(3, {
  migrations: {
    3: (state) => state.put('price', state.get('price') + 19),
    2: (state) => state.put('price', state.get('price') * 100),
  },
});

test('each step runs once whichever switches were logged, and the expiry is kept', () => {
  for (const versions of [[3], [2, 3], [2, 2, 3, 3]]) {
    const replica = upgraded(THIRD);
    for (const version of versions) {
      replica.switchTo(version);
      replica.restart(THIRD);
    }
    assert.equal(replica.read('a'), [519, 1000]);
  }
});

test('a stored state that is ahead of its shard is served by the matching rules, and refused by older code', () => {
  const replica = upgraded(THIRD);
  replica.switchTo(3);
  const head = encodeHead(
    new Uint8Array(IMAGE_HEAD_BYTES),
    { ...replica.applier.version.code, version: 2, convertedTo: 3, rules: 3 },
    1,
  );
  replica.applier.version.restore(head);
  assert.equal([replica.applier.version.active, replica.propose('b', { price: 1 })], [2, 3]);
  replica.restart(THIRD);
  replica.switchTo(3);
  assert.equal(replica.read('a'), [519, 1000]);
  assert.throws(() => upgraded(shop(2)).applier.version.restore(head), /version 3/);
});

test('a switch record without a date keeps its results, and a later switch does not repeat its steps', () => {
  for (const isEarlierRelease of [true, false]) {
    const replica = upgraded(THIRD);
    const { digest } = replica.applier;
    replica.switchTo(2, { isEarlierRelease: true });
    assert.equal([replica.read('a'), replica.applier.digest], [[500, 'permanent'], digest]);
    replica.switchTo(3, { isEarlierRelease });
    assert.equal(replica.read('a'), [519, 'permanent']);
  }
});

test('plain state is converted by the steps that it has not had', () => {
  const log = (version: number) =>
    defineMachine({
      version,
      init: (): unknown[] => [],
      migrations: Object.fromEntries(
        [1, 2, 3, 4].slice(0, version).map((step) => [step, (state: unknown[]) => [...state, step]]),
      ),
      apply: (state) => state.length,
      query: (state) => state,
    });
  const replica = new AppliedMachine(log(1));
  replica.switchTo(1);
  replica.propose('a', 0);
  replica.restart(log(4));
  replica.switchTo(3);
  assert.equal(replica.read('a'), [2, 3]);
  assert.throws(() => defineMachine({ ...log(2).definition, version: 1 }), /step for '2'.*from 1 to 1/);
});

test('a migration has a fixed clock and seeded random numbers, and other differences change the digest', () => {
  const run = (extra: number) => {
    const replica = upgraded(
      shop(2, { migrations: { 2: (state) => state.put('price', [Date.now(), Math.random(), extra]) } }),
    );
    replica.switchTo(2);
    return { price: (replica.read('a') as number[][])[0], digest: replica.applier.digest };
  };
  const [one, same, other] = [run(0), run(0), run(1)];
  assert.equal(same, one);
  assert.is(one.price[0], START_MS);
  assert.is.not(other.digest, one.digest);
});

test('a long migration pauses between keys and at a yield, and hides its partial state meanwhile', () => {
  const block = (): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6);
  let isLong = false;
  longCall.onChange = (isRunning) => {
    isLong = isRunning;
  };
  const replica = upgraded(shop(1));
  replica.propose('b', { price: 7 });
  const migrations: Migrations['migrations'] = {
    *2(state) {
      block();
      yield;
      block();
      state.put('price', isLong && state.get('price') * 100);
    },
  };
  replica.restart(shop(2, { migrations }));
  let pauses = 0;
  const onPause = (): void => {
    pauses += 1;
    assert.equal([isLong, replica.applier.version.active], [false, 1]);
    assert.throws(() => replica.read('a'));
    assert.throws(() => replica.applier.image(), /in the middle of a slot/);
  };
  replica.switchTo(2, { onPause });
  longCall.onChange = () => {};
  assert.ok(pauses >= 4);
  assert.equal(
    ['a', 'b'].map((key) => replica.read(key)),
    [
      [500, 1000],
      [700, 'permanent'],
    ],
  );
});

test('a restored replica issues the same revisions while many keys expire', () => {
  const [steady, restored] = [true, false].map((isSteady) => {
    const replica = new AppliedMachine(shop(0));
    replica.propose('a', { price: 1, ttlMs: 5, count: 6000 });
    if (!isSteady) replica.restart(shop(0));
    replica.logTimeMs = 10;
    const put = Uint8Array.of(...sidecarPrefix(), ...kv.put('note', 'x'));
    return kv.decodeReply(replica.apply(replica.protocol.encodeCommand('b', { price: 1 }), put)[1]).revision;
  });
  assert.ok(steady < 6000, 'the command must come while keys are still expiring');
  assert.is(restored, steady);
});

const isRefusal = (name: string) => (error: MachineFailure) =>
  error.details.startsWith(`${name} returned a`) && error.details.includes('Remove async and await');

test('a migration that has not finished when it returns is refused, and cannot write later', async () => {
  const writes: Promise<void>[] = [];
  const write = async (state: StoreState): Promise<void> => state.put('price', await 500);
  const late = (state: StoreState): Promise<void> => writes[writes.push(write(state)) - 1];
  async function* paged() {}
  for (const [name, rest] of [
    ['migrations[2]', { migrations: { 2: late } }],
    ['migrations[2]', { migrations: { 2: () => Promise.reject(new Error('invalid price')) } }],
    ['migrations[2]', { migrations: { 2: () => paged() } }],
  ] as const) {
    assert.throws(() => upgraded(shop(2, rest)).switchTo(2), isRefusal(name));
    for (const { status } of await Promise.allSettled(writes.splice(0))) assert.is(status, 'rejected');
  }
});

test('a step may return the promise of an async function that never awaits', () => {
  const write = async (state: StoreState): Promise<string> => {
    state.put('price', 500);
    return '<pending>';
  };
  const replica = upgraded(shop(2, { migrations: { 2: (state) => write(state) } }));
  replica.switchTo(2);
  assert.equal(replica.read('a'), [500, 1000]);
});

test('a promise does not become the plain state', () => {
  const migrations = { 1: () => Promise.resolve({}) };
  const replica = new AppliedMachine(
    defineMachine({ version: 1, init: () => ({}), apply: () => 0, query: () => 0, migrations }),
  );
  replica.propose('a', 0);
  assert.throws(() => replica.switchTo(1), isRefusal('migrations[1]'));
});

test("a raw machine's async migrate is refused only if it awaits", () => {
  const switchWith = (migrate: () => Promise<unknown>) => () => {
    const createMachine = () => ({ apply() {}, query() {}, snapshot: () => [], restore() {}, migrate });
    new AppliedMachine({ createMachine, definition: { version: 1 } }).switchTo(1);
  };
  assert.not.throws(switchWith(async () => 0));
  assert.throws(
    switchWith(async () => await 0),
    isRefusal('migrate'),
  );
});

test('a plain state with commands is comparable while a switch is pending, with or without a snapshot', () => {
  const till = (version: number) => defineMachine({ version, init: () => ({}), apply() {}, query() {} });
  const replica = new AppliedMachine(till(1));
  assert.not(replica.applier.isComparable);
  replica.propose('a', 1);
  assert.ok(replica.applier.isComparable);
  replica.restart(till(1));
  assert.ok(replica.applier.version.isBehind && replica.applier.isComparable);
});

test('a plain state that changes between two slots is noticed once a query has read it', () => {
  let kept = { n: 0 };
  const replica = new AppliedMachine(
    defineMachine({ init: () => ({ n: 0 }), apply: (state) => (kept = state), query() {} }),
  );
  replica.propose('a', 1);
  const { scanner } = replica.applier;
  scanner?.hash(2);
  for (const n of [0, 1]) {
    kept.n = n;
    replica.read('a');
    scanner?.recheck(Float64Array.of(2000 * n));
    assert.is(scanner?.hasDrifted, n === 1);
  }
});

test.run();
