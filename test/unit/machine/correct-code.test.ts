/** Correct code gives the same outcome on every replica, also while they run different versions of it. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine } from '../../../src/machine/define-machine.ts';
import type { StoreState } from '../../../src/machine/definition/store-state.ts';
import { AppliedMachine } from '../../support/applied-machine.ts';

const test = suite('machine/correct-code');

const requiredVersion = ({ type, note }: { type: string; note?: string }): number =>
  type === 'setFee' || note !== undefined ? 2 : 1;

function storeWallets() {
  const deposit = (state: StoreState): void => state.put('balance', 1);
  const setFee = (state: StoreState): void => state.put('fee', 1);
  const common = { state: 'store', query: () => 0 } as const;
  return [
    defineMachine({ ...common, version: 1, apply: { deposit } }),
    defineMachine({ ...common, version: 2, requiredVersion, apply: { deposit, setFee } }),
  ];
}

function plainWallets() {
  const deposit = (): void => {};
  const common = { init: () => ({}), query: () => 0 };
  return [
    defineMachine({ ...common, version: 1, apply: { deposit } }),
    defineMachine({ ...common, version: 2, requiredVersion, apply: { deposit, setFee: deposit } }),
  ];
}

for (const [kind, wallets] of Object.entries({ store: storeWallets, plain: plainWallets }))
  test(`a ${kind} machine refuses a new type until the switch, as the old code does`, () => {
    const [old, next] = wallets().map((machine) => new AppliedMachine(machine));
    const send = (replica: AppliedMachine, command: object) =>
      replica.apply(replica.protocol.encodeCommand('ann', command));
    for (const replica of [old, next]) replica.switchTo(1);
    for (const command of [{ type: 'setFee' }, { type: 'deposit' }, { type: 'deposit', note: 'a new field' }])
      assert.equal(send(next, command), send(old, command));
    assert.throws(() => next.propose('ann', { type: 'setFee' }), /no handler/);
    next.hasCurrentRules = false;
    assert.is(next.propose('ann', { type: 'setFee' }), undefined, 'release 0.5 applies it');
    next.hasCurrentRules = true;
    next.switchTo(2);
    assert.is(next.propose('ann', { type: 'setFee' }), undefined);
  });

/** Returns the digest of a command that puts values, or sets timers, for these names in this order. */
function digestOf(kind: 'put' | 'timer', pairs: Record<string, number>, hasCurrentRules = true): number | undefined {
  const replica = new AppliedMachine(
    defineMachine({
      state: 'store',
      apply(state, _command: number, { setTimer }) {
        for (const [name, value] of Object.entries(pairs))
          if (kind === 'put') state.put(name, value);
          else setTimer(name, value);
      },
      onTimer() {},
      query: () => 0,
    }),
  );
  replica.hasCurrentRules = hasCurrentRules;
  replica.propose('ann', 0);
  return replica.writesDigests[0];
}

for (const kind of ['put', 'timer'] as const)
  test(`the order of ${kind}s counts only while a member runs release 0.5, and their values always do`, () => {
    assert.is(digestOf(kind, { a: 1, b: 2 }), digestOf(kind, { b: 2, a: 1 }));
    assert.is.not(digestOf(kind, { a: 1, b: 2 }), digestOf(kind, { a: 2, b: 1 }));
    assert.is.not(digestOf(kind, { a: 1, b: 2 }, false), digestOf(kind, { b: 2, a: 1 }, false));
  });

test('a state may keep and change the options that init or a migration received', () => {
  type State = { prices: { tea: number } };
  const keep = ({ options }: { options: unknown }): State => ({ prices: (options as State).prices });
  const machineOptions = { prices: { tea: 3 } };
  const shop = defineMachine<number, number, number, State>({
    version: 2,
    init: keep,
    migrations: { 2: (_state, context) => keep(context) },
    apply: (state, by) => (state.prices.tea += by),
    query: () => 0,
  });
  const replica = new AppliedMachine({
    ...shop,
    createMachine: (options) => shop.createMachine({ ...options, machineOptions }),
  });
  replica.switchTo(1);
  assert.is(replica.propose('shop', 1), 4);
  replica.switchTo(2);
  assert.is(replica.propose('shop', 2), 5);
  assert.is(machineOptions.prices.tea, 3);
});

test('a restart just before a machine is added to kv data leaves the head of the image as on other replicas', () => {
  const [wallets] = storeWallets();
  const [running, restarted] = [false, true].map((restarts) => {
    const replica = new AppliedMachine(wallets, {}, { kind: 'store', beganAsKv: true });
    replica.apply();
    if (restarts) replica.restart(wallets);
    replica.switchTo(1);
    return Buffer.from(replica.applier.image().next().value).toString('latin1');
  });
  assert.is(restarted, running);
});

test.run();
