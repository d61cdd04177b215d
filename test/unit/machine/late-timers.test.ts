/** Timers count downtime, fire in their order, and see the values of their due times. */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { Prng } from '../../../src/base/prng.ts';
import { ONE_CLOCK_FROM, RULES_13, rulesOf } from '../../../src/base/rules.ts';
import { combineMachines } from '../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../src/machine/definition/store-state.ts';
import type { MessageSource } from '../../../src/machine/hosted-machine.ts';
import { SLICE_MS, TimeSlice } from '../../../src/replica/apply/time-slice.ts';
import { encodeAtomic, item } from '../../../src/wire/kv/encode.ts';
import { sidecarPrefix } from '../../../src/wire/kv/layout.ts';
import { encodeTrim } from '../../../src/wire/kv/message-commands.ts';
import { AppliedMachine, START_MS } from '../../support/applied-machine.ts';

const DAY_MS = 86_400_000;

interface Command {
  /** Each timer is named by its delay. One with a negative number has a date instead. */
  timers?: number[];
  /** Each value is named by its TTL. */
  values?: number[];
  /** What the timers do besides noting what they see. */
  action?: 'repeat' | 'send' | 'keep';
}

let fired: { name: number; seen: number[]; nowMs: number; ttlMs: number | undefined }[] = [];

function negate(state: StoreState): void {
  for (const { key, value } of state.list<number>('')) state.put(key, -value);
}

const machineOf = (version = 0) =>
  defineMachine<Command, string, unknown>({
    ...{ name: 'late', version, state: 'store' },
    apply(state, { timers = [], values = [], action }, { setTimer }) {
      for (const ms of values) state.put(`${ms}`, ms, { ttlMs: ms });
      for (const ms of timers) setTimer(`${ms}`, ms < 0 ? new Date(Date.now() - ms) : ms, action);
      return fired.length;
    },
    onTimer(state, { name, value }, { setTimer, send }) {
      const found = state.list<number>('', { limit: 50 });
      const ttlMs = found.length === 0 ? undefined : state.ttlMs(found[0].key);
      const seen = found.map((entry) => entry.value).sort((one, other) => one - other);
      fired.push({ name: Number(name), seen, nowMs: Date.now(), ttlMs });
      if (value === 'repeat') setTimer(name, Number(name), value);
      if (value === 'send') send('other', { values: new Array(400).fill(1000) });
      if (value === 'keep') for (const { key } of found) state.put(key, 0, { keepTtl: true });
    },
    query: (state) => state.list('').length,
    migrations: version === 0 ? {} : { 1: negate },
  });
const MACHINE = machineOf();

function start(
  machine: ConstructorParameters<typeof AppliedMachine>[0] = MACHINE,
  slice?: TimeSlice,
  level = ONE_CLOCK_FROM,
) {
  const options = { shards: 1, backlogBytesMax: 4096 };
  const replica = new AppliedMachine(machine, options, { name: 'late' }, slice);
  fired = [];
  replica.raiseRules(level);
  if (machine.definition.version === 1) replica.switchTo(1);
  replica.apply();
  return replica;
}

/** Logs the calendar after an outage, of which `ms` count. */
function stop(replica: AppliedMachine, ms: number): void {
  replica.downtimeMs += ms + 1000;
  replica.downMsMax = Number.POSITIVE_INFINITY;
  replica.apply();
  replica.downMsMax = 0;
}

function run(replica: AppliedMachine, ms: number): void {
  replica.logTimeMs += ms;
  replica.apply();
}

/** Removes the first pending message, as if its target had taken it. */
function drain(replica: AppliedMachine): void {
  const { outbox } = replica.machine.messages as MessageSource;
  replica.apply(encodeTrim(0, { number: outbox.sent - outbox.pending + 1, atMs: outbox.oldestMs }));
  replica.apply();
}

const names = (): number[] => fired.map(({ name }) => name);
const sights = (): number[][] => fired.map(({ seen }) => seen);
const range = (count: number, first: number, step: number): number[] =>
  Array.from({ length: count }, (_, at) => first + step * at);
const imageOf = ({ applier }: AppliedMachine): Buffer =>
  Buffer.concat(Array.from({ [Symbol.iterator]: () => applier.image() }, (part) => part.slice()));

function codeOf(call: () => unknown): string | undefined {
  try {
    call();
    return undefined;
  } catch (error) {
    return (error as SynodError).code;
  }
}

const test = suite('machine late timers');

for (const [cause, pass] of Object.entries({ 'an outage': stop, 'a jump of log time': run }))
  test(`after ${cause}, each timer sees the values that outlast it, and callers see none that has ended`, () => {
    const replica = start();
    replica.propose('ann', { timers: [7000, -6000, 5000, 9000], values: [5000, 5001, 6500, 9000, 2 * DAY_MS] });
    pass(replica, DAY_MS);
    assert.equal(names(), [5000, -6000, 7000, 9000]);
    const late = [9000, 2 * DAY_MS];
    assert.equal(sights(), [[5001, 6500, ...late], [6500, ...late], late, [2 * DAY_MS]]);
    assert.is(replica.read('ann'), 1);
  });

test('under the rules of 0.13, a timer stands still', () => {
  const replica = start(MACHINE, undefined, RULES_13);
  replica.propose('ann', { timers: [5000], values: [9000] });
  replica.apply();
  stop(replica, DAY_MS);
  assert.equal(names(), []);
  run(replica, 5000);
  assert.equal(sights(), [[]]);
});

test('a timer that outlasts the outage fires on time, in its order among newer ones', () => {
  const replica = start();
  run(replica, 10);
  replica.propose('ann', { timers: [100_000, 200_000] });
  stop(replica, 90_000);
  replica.propose('ann', { timers: [20_000, 120_000] });
  run(replica, 9999);
  assert.equal(names(), []);
  run(replica, 1);
  assert.equal(names(), [100_000]);
  run(replica, DAY_MS);
  assert.equal(names(), [100_000, 20_000, 200_000, 120_000]);
});

test('the timers of a plain state count downtime', () => {
  const machine = defineMachine({
    init: (): string[] => [],
    apply: (_state, ms: number, { setTimer }) => void setTimer(`${ms}`, ms),
    onTimer: (state, { name }) => void state.push(name),
    query: (state) => state,
  });
  const replica = start(machine);
  for (const ms of [9000, 5000, 2 * DAY_MS]) replica.propose('ann', ms);
  stop(replica, DAY_MS);
  assert.equal(replica.read('ann'), ['5000', '9000']);
});

test('a repeating timer fires once for an outage, at the present date, and then keeps its period', () => {
  const replica = start();
  run(replica, 10);
  replica.propose('ann', { timers: [1000], action: 'repeat' });
  stop(replica, 30 * DAY_MS);
  run(replica, 999);
  run(replica, 1);
  const nowMs = START_MS + 30 * DAY_MS + 1010;
  assert.equal(
    fired.map((call) => call.nowMs),
    [nowMs, nowMs + 1000],
  );
});

test('a value that has ended has a millisecond left for a late timer, and keepTtl does not revive it', () => {
  const replica = start();
  replica.propose('ann', { timers: [5000], values: [9000], action: 'keep' });
  stop(replica, DAY_MS);
  assert.equal([fired[0].ttlMs, replica.read('ann'), replica.machine.store?.storeKeys()], [1, 0, 0]);
});

test('all timers of an outage fire in one slot, which pauses, and ends as on a replica that does not pause', () => {
  const timers = range(1300, 2000, 2);
  const afterOutage = (slice?: TimeSlice) => {
    const replica = start(MACHINE, slice);
    let pauses = 0;
    for (const ms of timers) replica.propose(`key${ms}`, { timers: [ms], values: [ms - 1, ms + 1] });
    replica.onPause = () => void (pauses += 1);
    stop(replica, DAY_MS);
    assert.equal(
      sights(),
      timers.map((ms) => [ms + 1]),
    );
    return { pauses, outcome: [replica.applier.digest, imageOf(replica), replica.applier.dueMs] };
  };
  const clock = { ms: new Float64Array(1), read: () => void (clock.ms[0] += SLICE_MS) };
  const { pauses, outcome } = afterOutage(new TimeSlice(clock));
  assert.ok(pauses > 20, `${pauses} pauses`);
  assert.equal(outcome, afterOutage().outcome);
});

test('without an outage, a batch fires 500 timers, and the values wait for the others', () => {
  const replica = start();
  replica.propose('ann', { timers: range(1200, 2000, 1), values: [5000] });
  run(replica, 6000);
  assert.equal([fired.length, replica.read('ann')], [500, 0]);
  assert.is(replica.propose('bob', {}), 1000);
  replica.restart(MACHINE);
  replica.apply();
  assert.equal(sights(), new Array(1200).fill([5000]));
});

test('while the backlog delays the timers of an outage, commands are refused, and other keys still expire', () => {
  const replica = start();
  const timers = range(12, 2000, 10);
  replica.propose('ann', { timers, values: [2065], action: 'send' });
  stop(replica, DAY_MS);
  assert.ok(fired.length > 0 && fired.length < 6 && replica.applier.isCatchingUp, `${fired.length} have fired`);
  assert.is(
    codeOf(() => replica.propose('ann', {})),
    'ERR_SYNOD_FULL',
  );
  assert.equal([codeOf(() => replica.read('ann')), replica.read('bob')], ['ERR_SYNOD_TIMEOUT', 0]);
  const keys = replica.machine.store?.storeKeys();
  replica.apply(Buffer.concat([sidecarPrefix(), encodeAtomic([], [item.put(Buffer.from('lock'), Buffer.of(1), 70)])]));
  assert.is(replica.applier.dueMs, replica.applier.logTimeMs + 70);
  run(replica, 100);
  assert.is(replica.machine.store?.storeKeys(), keys);
  for (let round = 0; round < timers.length; round++) {
    replica.restart(MACHINE);
    drain(replica);
  }
  assert.equal(names(), timers);
  assert.equal(
    sights(),
    timers.map((ms) => (ms < 2065 ? [2065] : [])),
  );
  assert.equal([replica.applier.isCatchingUp, replica.propose('ann', {})], [false, timers.length]);
});

test('without an outage, a full backlog refuses no command that sends nothing', () => {
  const replica = start();
  replica.propose('ann', { timers: range(12, 2000, 10), action: 'send' });
  run(replica, 5000);
  assert.ok(fired.length < 12);
  assert.is(replica.propose('ann', {}), fired.length);
});

type Reader = { count(prefix: []): number; list(prefix: []): unknown[] };

const indexed = (transactions: 'partitioned' | boolean) => {
  const kind = defineMachine<Command, null, unknown>({
    state: 'store',
    apply: MACHINE.definition.apply,
    onTimer: (_state: unknown, _timer: unknown, { send }: { send(key: string, command: Command): void }) =>
      send('other', { values: new Array(400).fill(1000) }),
    query: (_state: unknown, _query: unknown, { index }: { index(name: string): Reader }) => [
      index('all').count([]),
      index('all').list([]).length,
    ],
    indexes: { all: { of: '*', by: () => [1] } },
  } as never);
  return combineMachines({ name: 'late', version: 1, transactions, kinds: { '': kind } } as never);
};

for (const [reach, transactions, keys, refused] of [
  ['routing key', false, ['ann', 'an', 'anna', 'bob'], 1],
  ['partition', 'partitioned', ['{a}ann', '{a}b', '{ab}ann', '{b}ann'], 2],
  ['shard', true, ['ann', 'an', 'anna', 'bob'], 4],
] as const)
  test(`the delayed timers of an outage keep callers only from their ${reach}`, () => {
    const replica = start(indexed(transactions), undefined, rulesOf(ONE_CLOCK_FROM, transactions === true));
    replica.propose(keys[0], { timers: range(12, 2000, 10) });
    replica.propose(keys[3], { timers: [2 * DAY_MS] });
    stop(replica, DAY_MS);
    const expected = keys.map((_, at) => at < refused);
    const queries = keys.map((key) => replica.protocol.encodeQuery(key, null));
    assert.equal(
      queries.map((query) => replica.applier.awaitsTimers(query, 0, query.length)),
      expected,
    );
    assert.equal(
      keys.map((key) => codeOf(() => replica.propose(key, {})) === 'ERR_SYNOD_FULL'),
      expected,
    );
  });

test('an index answers without the values that are held, also after a restore', () => {
  const machine = indexed(true);
  const replica = start(machine, undefined, rulesOf(ONE_CLOCK_FROM, true));
  const readIndex = (): unknown => {
    while (replica.machine.indexes?.isBusy) replica.machine.indexes.step();
    return replica.read('bob');
  };
  replica.propose('ann', { timers: range(12, 2000, 10) });
  replica.propose('bob', { values: [3000, 5050] });
  assert.equal(readIndex(), [2, 2]);
  run(replica, 5000);
  assert.equal(readIndex(), [1, 1]);
  replica.restart(machine);
  assert.equal(readIndex(), [1, 1]);
});

test("a migration does not see an ended value for the sake of another key's timer, or of a later one", () => {
  const seen: number[] = [];
  const migrations = { 1: (state: StoreState) => void seen.push(...state.list<number>('').map(({ value }) => value)) };
  const replica = start();
  replica.propose('ann', { timers: range(501, 2000, 1), values: [5000] });
  replica.propose('bob', { values: [5001] });
  replica.propose('cy', { timers: [5500], values: [5002, 5501] });
  run(replica, 6000);
  replica.restart(defineMachine({ ...machineOf(1).definition, migrations } as never));
  replica.switchTo(1);
  assert.equal(seen, [5000, 5501]);
});

test('a calendar that goes back neither revives a held value nor delays a held timer', () => {
  const replica = start();
  const timers = range(12, 2000, 10);
  replica.propose('ann', { timers, values: [2065], action: 'send' });
  run(replica, 5000);
  replica.downtimeMs -= DAY_MS;
  replica.apply();
  assert.is(replica.read('ann'), 0);
  for (const _ of timers) drain(replica);
  assert.equal(names(), timers);
});

test('a migration converts the values that are held for timers', () => {
  const replica = start();
  replica.propose('ann', { timers: range(501, 2000, 1), values: [5000] });
  run(replica, 6000);
  replica.restart(machineOf(1));
  replica.switchTo(1);
  replica.apply();
  assert.equal([sights().at(-1), replica.read('ann')], [[-5000], 0]);
});

test('timers and values follow one clock through outages and snapshots', () => {
  for (let seed = 1; seed <= 30; seed++) {
    const prng = new Prng(seed);
    const replica = start();
    run(replica, 1);
    const expected: { atMs: number; name: number; seen: number[] }[] = [];
    let nowMs = 0;
    for (let round = 0; round < 12; round++) {
      // The last two digits make all due times distinct.
      const draw = (at: number): number => 100 * prng.range(1, 300) + 4 * round + at;
      const [timers, values] = [[draw(0), draw(1)], [draw(2), draw(3)].sort((one, other) => one - other)];
      replica.propose(`key${round}`, { timers, values });
      for (const name of timers) expected.push({ atMs: nowMs + name, name, seen: values.filter((ms) => ms > name) });
      const ms = round === 11 ? DAY_MS : 100 * prng.range(1, 100);
      (prng.chance(0.5) ? stop : run)(replica, ms);
      nowMs += ms;
      assert.is(fired.length, expected.filter(({ atMs }) => atMs <= nowMs).length, `seed ${seed}`);
      if (prng.chance(0.3)) replica.restart(MACHINE);
    }
    assert.equal(
      fired.map(({ name, seen }) => ({ name, seen })),
      expected.sort((one, other) => one.atMs - other.atMs).map(({ name, seen }) => ({ name, seen })),
      `seed ${seed}`,
    );
  }
});

test.run();
