/** The timers of `defineMachine` machines, compared with a model, on replicas that are and are not restored. */
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type ApplyContext, defineMachine, type Timer } from '../../../src/machine/define-machine.ts';
import { AppliedMachine, START_MS } from '../../support/applied-machine.ts';
import { withWarnings } from '../../support/machine-warnings.ts';

const test = suite('machine/timers');

type Order = { name: string; ms?: number | null; at?: number; value?: unknown; count?: number; fails?: boolean };

function order({ name, ms, at, value, count, fails }: Order, { setTimer, cancelTimer }: ApplyContext): void {
  if (count !== undefined) for (let i = 0; i < count; i++) setTimer(`${name}${i}`, ms as number);
  else if (ms === null) cancelTimer(name);
  else setTimer(name, at === undefined ? (ms as number) : new Date(at), value);
  if (fails === true) throw new Error('refused');
}

/** Returns what is recorded about a timer. The value 'throw' makes the handler throw, and an object is a further order. */
function handle({ name, value }: Timer, context: ApplyContext): string {
  if (value === 'throw') throw new Error('broken handler');
  if (typeof value === 'object') order(value, context);
  return `${context.key}/${name}=${typeof value === 'object' ? '' : value}`;
}

const MACHINES = {
  plain: defineMachine({
    init: (): string[] => [],
    apply: (_, command: Order, context) => order(command, context),
    onTimer: (fired, timer, context) => fired.push(handle(timer, context)),
    query: (fired, _, { key }) => fired.filter((entry) => entry.startsWith(`${key}/`)),
  }),
  store: defineMachine({
    state: 'store',
    apply: (_, command: Order, context) => order(command, context),
    onTimer(state, timer, context) {
      const count = state.get('count') ?? 0;
      state.put('count', count + 1);
      state.put(`fired/${1e6 + count}`, handle(timer, context));
    },
    query: (state) => state.list('fired/').map(({ value }) => value),
  }),
};

for (const [kind, machine] of Object.entries(MACHINES)) {
  test(`${kind}: the latest timer of each name fires once and in order, whether or not the replica was restored`, async () => {
    const step = fc.record({
      key: fc.constantFrom('a', 'b'),
      name: fc.constantFrom('x', 'y', 'é'),
      ms: fc.option(fc.integer({ min: 1, max: 30 })),
      waitMs: fc.nat(15),
      restores: fc.boolean(),
    });
    const property = fc.property(fc.array(step, { maxLength: 25, size: 'max' }), (steps) => {
      const [steady, restored] = [new AppliedMachine(machine), new AppliedMachine(machine)];
      let pending: { id: string; dueMs: number; value: number }[] = [];
      const fired: string[] = [];
      const last = { key: 'a', name: 'z', ms: null, waitMs: 100, restores: true };
      for (const [value, { key, name, ms, waitMs, restores }] of [...steps, last].entries()) {
        if (restores) restored.restart(machine);
        for (const replica of [steady, restored]) {
          replica.logTimeMs += waitMs;
          replica.propose(key, { name, ms, value });
        }
        const now = steady.logTimeMs;
        pending.sort((one, other) => one.dueMs - other.dueMs || (one.id < other.id ? -1 : 1));
        fired.push(...pending.filter(({ dueMs }) => dueMs <= now).map((timer) => `${timer.id}=${timer.value}`));
        pending = pending.filter(({ id, dueMs }) => dueMs > now && id !== `${key}/${name}`);
        if (ms !== null) pending.push({ id: `${key}/${name}`, dueMs: now + ms, value });
        assert.equal(
          restored.read(key),
          fired.filter((entry) => entry.startsWith(key)),
        );
        assert.is(restored.applier.dueMs, Math.min(...pending.map(({ dueMs }) => dueMs)));
        assert.is(restored.applier.digest, steady.applier.digest);
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 12 });
  });

  test(`${kind}: a handler that throws is reported, and does not block the others`, () => {
    const [replica, warnings] = withWarnings(() => new AppliedMachine(machine));
    replica.propose('a', { name: 'first', ms: 1, value: 'throw' });
    replica.propose('a', { name: 'second', ms: 2 });
    replica.logTimeMs = 5;
    replica.apply();
    assert.equal(replica.read('a'), ['a/second=undefined']);
    assert.match(warnings.join(), /"first" of the key "a": broken handler/);
    assert.equal([warnings.length, replica.applier.dueMs], [1, Number.POSITIVE_INFINITY]);
  });

  test(`${kind}: a handler can cancel a timer that is due too, and its own new timer waits for the next batch`, () => {
    const replica = new AppliedMachine(machine);
    replica.propose('a', { name: 'first', ms: 1, value: { name: 'second', ms: null } });
    replica.propose('a', { name: 'second', ms: 2 });
    replica.propose('a', { name: 'again', ms: 3, value: { name: 'again', ms: -5, value: 1 } });
    replica.logTimeMs = 10;
    replica.apply();
    assert.equal(replica.read('a'), ['a/first=', 'a/again=']);
    assert.is(replica.applier.dueMs, 11);
  });

  test(`${kind}: a date passes during an outage, and a delay does not`, () => {
    const replica = new AppliedMachine(machine);
    replica.propose('a', { name: 'date', at: START_MS + 1000, value: 1 });
    replica.propose('a', { name: 'delay', ms: 1000, value: 2 });
    replica.restart(machine);
    assert.is(replica.applier.dueMs, 1000);
    [replica.logTimeMs, replica.downtimeMs] = [10, 5000];
    while (replica.apply() && replica.applier.dueMs <= replica.logTimeMs);
    assert.equal(replica.read('a'), ['a/date=1']);
  });

  test(`${kind}: many timers that are due together fire over several batches, also after a restore`, () => {
    const replica = new AppliedMachine(machine);
    replica.propose('a', { name: 't', ms: 5, count: 1200 });
    const counts: number[] = [];
    for (replica.logTimeMs = 5; replica.applier.dueMs <= replica.logTimeMs; replica.restart(machine)) {
      replica.apply();
      counts.push(new Set(replica.read('a') as string[]).size);
    }
    assert.equal(counts, [500, 1000, 1200]);
  });
}

test('a batch handles few timers while their writes are still removing a backlog of expired keys', () => {
  const replica = new AppliedMachine(MACHINES.store);
  replica.propose('a', { name: 't', ms: 5, count: 8000 });
  replica.logTimeMs = 5;
  replica.apply();
  assert.is((replica.read('a') as string[]).length, 2);
});

test('a rejected command neither sets nor cancels timers, and invalid timers are refused', () => {
  const replica = new AppliedMachine(MACHINES.store);
  replica.propose('a', { name: 'kept', ms: 9 });
  for (const [command, message] of [
    [{ name: 'kept', ms: null, fails: true }, /refused/],
    [{ name: 'new', ms: 1, fails: true }, /refused/],
    [{ name: 'new', ms: '5' }, /expected milliseconds or a Date, got '5'/],
    [{ name: 'new', ms: 1e20 }, /expected milliseconds/],
    [{ name: 5, ms: 1 }, /Invalid name/],
    [{ name: 'n'.repeat(992), ms: 1 }, /993 bytes.*limit is 992/],
    [{ name: 'new', ms: 1, value: 'v'.repeat(70_000) }, /limit is 65536/],
  ] as const)
    assert.throws(() => replica.propose('a', command), message);
  assert.is(replica.applier.dueMs, 9);
  replica.propose('a', { name: 'n'.repeat(991), ms: 1 });
  assert.is(replica.applier.dueMs, 1);
  const { onTimer: _, ...definition } = MACHINES.store.definition;
  const without = new AppliedMachine(defineMachine(definition));
  assert.throws(() => without.propose('a', { name: 'x', ms: 1 }), /needs an onTimer/);
});

test('replicas that set different timers have different digests', () => {
  const [one, other] = [1, 2].map((ms) => {
    const replica = new AppliedMachine(MACHINES.plain);
    replica.propose('a', { name: 'x', ms });
    return replica.applier.digest;
  });
  assert.is.not(one, other);
});

test('the clock of a shard is kept running once its machine has read the time, also after a restore', () => {
  const machine = defineMachine({
    init: () => ({}),
    apply: (_, reads: boolean, context) => (reads ? { ...context }.version : context.version),
    query: () => 0,
  });
  const replica = new AppliedMachine(machine);
  replica.propose('a', false);
  assert.is(replica.applier.dueMs, Number.POSITIVE_INFINITY);
  replica.propose('a', true);
  replica.restart(machine);
  assert.ok(Number.isFinite(replica.applier.dueMs));
});

test.run();
