/**
 * A correct machine passes under every fault. Each kind of mistake is detected, reported briefly and reproducible by
 * its seed.
 */

import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { structured } from '../../../src/api/codecs/structured-codec.ts';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import { refusal } from '../../../src/machine/definition/refusal.ts';
import { simulate } from '../../../src/testing/simulate.ts';
import { effort } from '../../support/effort.ts';
import ledger from '../examples/ledger.ts';

const messageOf = async (run: Promise<unknown>): Promise<string> => {
  try {
    await run;
    return 'it passed';
  } catch (error) {
    return (error as Error).message;
  }
};

const test = suite('testing/simulate');

test('a correct machine passes, and every kind of fault is injected', async () => {
  const seeds = effort(30, 100);
  const report = await simulate(ledger, {
    seeds,
    command: ({ pick, integer }) => ({ from: pick(['cash', 'ann']), to: pick(['ann', 'bob']), amount: integer(1, 50) }),
    invariant: (accounts) =>
      assert.is(
        [...accounts.values()].reduce((sum, balance) => sum + balance, 0),
        0,
      ),
  });
  assert.is(report.seeds, seeds);
  for (const [fault, count] of Object.entries(report.faults)) assert.ok(count > seeds / 10, fault);
});

test('a nondeterministic machine is detected', async () => {
  let calls = 0;
  const random = defineMachine<number, null, number, { sum: number }>({
    init: () => ({ sum: 0 }),
    apply: (state, by) => (state.sum += by + calls++),
    query: ({ sum }) => sum,
  });
  assert.match(await messageOf(simulate(random, { command: () => 1 })), /reply to command 1 differs.*seed: 1 /s);
});

test('a state that a snapshot cannot restore is detected', async () => {
  class Account {
    sum = 0;
  }
  const holding = (init: () => { sum: number }) =>
    defineMachine<number, null, number, { sum: number }>({ init, apply: (s, by) => (s.sum += by), query: () => 0 });
  const lossy = holding(() => new Account());
  assert.match(await messageOf(simulate(lossy, { command: () => 1 })), /instance of Account/);
  const brief = defineMachine({
    init: () => ({ count: 0, held: undefined as unknown }),
    apply(s) {
      s.held = ++s.count === 2 ? () => {} : undefined;
    },
    query: () => 0,
  });
  assert.match(await messageOf(simulate(brief, { command: () => 1, seeds: 1, faults: [] })), /contains a function/);
  const whole = holding(() => ({ sum: 0, seen: new Set([1n]) }));
  assert.is(await messageOf(simulate(whole, { command: () => 1, seeds: 20 })), 'it passed');
});

test('a violated invariant is reported with a minimal list of commands and a seed that reproduces it', async () => {
  const machine = defineMachine<number, null, number, { sum: number }>({
    init: () => ({ sum: 0 }),
    apply: (state, by) => (state.sum += by),
    query: ({ sum }) => sum,
  });
  const options = {
    command: ({ integer }: { integer(min: number, max: number): number }) => integer(1, 9),
    invariant: ({ sum }: { sum: number }) => assert.ok(sum < 12, 'too much'),
  };
  const message = await messageOf(simulate(machine, options));
  assert.match(message, /^too much\nafter\n(?: {2}\d\n){2,4}Repeat it with/);
  const seed = Number(/seed: (\d+)/.exec(message)?.[1]);
  assert.is(await messageOf(simulate(machine, { ...options, seed })), message);
});

test('an upgrade passes if it keeps the old rules until the switch, and fails if it does not', async () => {
  const till = (version: number, fee: (active: number) => number) =>
    defineMachine<number, null, number, { sum: number }>({
      version,
      init: () => ({ sum: 0 }),
      migrations: { [version]: ({ sum }: { sum: number }) => ({ sum: 2 * sum }) },
      apply: (state, amount, context) => (state.sum += amount - fee(context.version)),
      query: ({ sum }) => sum,
    });
  const options = { command: () => 10, seeds: 6, upgradeFrom: till(1, () => 0) };
  let checked = 0;
  await simulate(
    till(2, (active) => active - 1),
    { ...options, invariant: () => void checked++ },
  );
  assert.ok(checked > 0, 'some commands ran under the new version');
  assert.match(
    await messageOf(
      simulate(
        till(2, () => 1),
        options,
      ),
    ),
    /differs between version . .* and version/,
  );
});

test('a store-backed machine is simulated, and a rejected command leaves no trace', async () => {
  const machine = defineMachine({
    state: 'store',
    apply(state, amount: number) {
      state.put('sum', (state.get('sum') ?? 0) + amount);
      if (amount % 2 === 1) throw refusal('ODD');
    },
    query: () => undefined,
  });
  let highest = 0;
  await simulate(machine, {
    seeds: 4,
    command: ({ integer }) => integer(1, 9),
    invariant(state) {
      highest = Math.max(highest, state.get('sum') ?? 0);
      assert.is(highest % 2, 0);
    },
  });
  assert.ok(highest > 0);
});

test('an unknown fault is refused, an invariant may return false, and rejections are counted', async () => {
  const machine = defineMachine<number, null, number>({
    state: 'store',
    query: () => 0,
    apply() {
      throw refusal('ALWAYS', 'always');
    },
  });
  const options = { command: () => 1, seeds: 2 };
  assert.match(await messageOf(simulate(machine, { ...options, faults: ['x' as 'disk'] })), /Invalid fault.*'x'/);
  assert.match(await messageOf(simulate(machine, { ...options, invariant: () => false })), /returned false/);
  assert.match(await messageOf(simulate(machine, options)), /refused all \d+ commands, so nothing was tested/);
  const { commands, rejected } = await simulate(machine, { ...options, seed: 1 });
  assert.is(rejected, commands);
});

test('the check of exportByKey passes the options to init', async () => {
  const machine = defineMachine({
    init: ({ options }) => ({ limit: options.limit as number, rows: new Map<string, number>() }),
    apply: (state, key: string) => void state.rows.set(key, 1),
    query: () => undefined,
    exportByKey: (state) => state.rows.entries(),
    importByKey: (state, key, value) => void state.rows.set(key, value),
  });
  assert.is((await simulate(machine, { seeds: 1, machineOptions: { limit: 3 }, command: () => 'a' })).seeds, 1);
});

test('a part of the state that timers remove must be exported, and be equal on all replicas', async () => {
  const holding = (idOf: () => number, exportsHolds: boolean) =>
    defineMachine({
      init: () => new Map<string, number>(),
      apply(holds, _command: null, { key, setTimer }) {
        holds.set(key, idOf());
        setTimer('end', 86_400_000);
      },
      onTimer: (holds, _timer, { key }) => holds.delete(key),
      query: () => undefined,
      exportByKey: (holds) => (exportsHolds ? holds.entries() : []),
      importByKey: (holds, key, id) => void holds.set(key, id),
    });
  const outcome = (idOf: () => number, exportsHolds: boolean) =>
    messageOf(simulate(holding(idOf, exportsHolds), { command: () => null, seeds: 1, faults: ['clock'] }));
  let calls = 0;
  assert.is(await outcome(() => 1, true), 'it passed');
  assert.match(await outcome(() => 1, false), /exportByKey and importByKey turn the state/);
  assert.match(await outcome(() => calls++, true), /the state differs between replicas/);
});

test('a timer that is always due again does not fail the run', async () => {
  const machine = defineMachine({
    init: () => ({ rounds: 0 }),
    apply: (_state, _command: null, { setTimer }) => setTimer('round', 1),
    onTimer(state, { name }, { setTimer }) {
      state.rounds += 1;
      setTimer(name, 1);
    },
    query: () => undefined,
  });
  assert.is(await messageOf(simulate(machine, { command: () => null, seeds: 2 })), 'it passed');
});

test('arguments that would test nothing are refused, and commands without a handler are counted', async () => {
  const machine = defineMachine({ init: () => ({}), apply: { add: () => 0 }, query: () => 0 });
  const options = { command: () => ({ type: 'other' as 'add' }), seeds: 1 };
  const misspelled = { ...options, invariants: () => false };
  assert.match(await messageOf(simulate(machine, misspelled)), /invariants: unknown option.*Did you mean invariant/);
  assert.match(await messageOf(simulate(machine, { ...options, seeds: Number.NaN })), /Invalid seeds.*NaN/);
  assert.match(await messageOf(simulate(machine, { ...options, seed: '3' as never })), /Invalid seed.*'3'/);
  assert.match(await messageOf(simulate('./add.mjs' as unknown as typeof machine, options)), /Invalid machine/);
  assert.match(await messageOf(simulate(machine, options)), /refused all \d+ commands, so nothing was tested/);
  const { commands, rejected } = await simulate(machine, { ...options, seed: 1 });
  assert.is(rejected, commands);
});

test('a failure shows commands that JSON cannot', async () => {
  const machine = defineMachine({
    codec: structured,
    init: () => ({ sum: 0n }),
    apply: (state, amount: bigint) => (state.sum += amount),
    query: () => 0n,
  });
  const run = simulate(machine, { seeds: 1, faults: [], command: () => 5n, invariant: (state) => state.sum < 5n });
  assert.match(String(await run.catch((error) => error)), /returned false.\nafter\n {2}5n\n.*seed: 1/);
});

test('a command that is too large for the simulation gets a typed error with its size', async () => {
  const sizes = defineMachine<string, null, number, { sum: number }>({
    init: () => ({ sum: 0 }),
    apply: (state, text) => (state.sum += text.length),
    query: ({ sum }) => sum,
  });
  const { code, message } = await simulate(sizes, { command: () => 'x'.repeat(300_000) }).catch((error) => error);
  assert.is(code, 'ERR_SYNOD_PAYLOAD_TOO_LARGE');
  assert.match(message, /has 3000\d\d bytes, but simulate carries at most 262128\./);
});

test.run();
