/** Under the rules of 0.14, which old logs need, these rejected promises count as the exception of the handler that has created them. */
import { deepStrictEqual, strictEqual, throws } from 'node:assert/strict';
import { suite } from 'uvu';
import { RULES_13, RULES_14, rulesOf } from '../../../../src/base/rules.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { unreplicated } from '../../../../src/machine/environment/unreplicated.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('machine/environment/promise-watch');

type Context = Record<string, (...given: unknown[]) => unknown> & { key: unknown };

function replicaOf(work: (state: StoreState, context: Context) => unknown, level = RULES_14): AppliedMachine {
  const run = (state: StoreState, _input: unknown, context: Context): string =>
    [work(state, context), 'done'][1] as string;
  const apply = (state: StoreState, input: unknown, context: Context): string => {
    if ((context.key as unknown) === 'callee') throw input ?? new TypeError('A bug.');
    return run(state, input, context);
  };
  const machine = defineMachine({ state: 'store', transactions: true, apply, query: run, onTimer() {} } as never);
  const replica = new AppliedMachine(machine, { shards: 1 });
  replica.raiseRules(rulesOf(level, true));
  return replica;
}

async function failing(reason: unknown): Promise<never> {
  throw reason;
}

const ignore = (): void => {};
const down = (): Promise<never> => failing(new Error('The collector is not connected.'));
class Task extends Promise<never> {}

/** A library's promise, which V8 does not know. */
class Foreign {
  constructor(start: (resolve: () => void, reject: () => void) => void) {
    start(ignore, () => {});
  }
  static resolve = (value: unknown): unknown => value;
  catch = ignore;
}

/** The ways in which a correct program catches the failure of `ship`. */
const CATCHES: ((ship: () => Promise<never>) => unknown)[] = [
  (ship) => ship().catch(ignore),
  (ship) => ship().then(ignore, ignore),
  (ship) => ship().finally(ignore).catch(ignore),
  async (ship) => {
    try {
      await ship();
    } catch {}
  },
  (ship) => (async () => void (await ship()))().catch(ignore),
  (ship) => (async () => ship())().catch(ignore),
  (ship) => new Promise((resolve) => resolve(ship())).catch(ignore),
  (ship) => Task.resolve(ship()).catch(ignore),
  (ship) => Promise.allSettled([ship(), ship()]),
  ...(['all', 'race', 'any'] as const).map(
    (method) => (ship: () => Promise<never>) => (Promise[method] as typeof Promise.all)([ship()]).catch(ignore),
  ),
  (ship) => Promise.try(ship).catch(ignore),
  (ship) => ship().then(ignore).then(ignore).catch(ignore),
  (ship) => Promise.all([ship().catch(ignore), 1]),
  (ship) => Promise.all(Iterator.from([1, 2]).map(() => ship().catch(ignore))),
  (ship) => Promise.all.call(Foreign, [ship()]).catch(ignore),
  (ship) => Promise.resolve().then.call(ship(), undefined, ignore),
  (ship) => {
    const shipped = ship();
    const then = shipped.then.bind(shipped);
    return [then(ignore).catch(ignore), then(undefined, ignore)];
  },
  (ship) => Promise.all(Iterator.from([1, 2]).filter((n) => n === 1 || void ship().catch(ignore))),
  (ship) => Promise.any([ship(), 1]),
  (ship) => Promise.allSettled([Promise.all([ship().finally(ignore)])]),
  (ship) => (async () => Promise.race([ship(), new Promise(ignore)]))().catch(ignore),
  async (ship) => {
    try {
      await Promise.all([ship(), ship()]);
    } catch {}
  },
  (ship) => {
    const shipped = ship();
    return unreplicated(() => shipped.then(ignore).catch(ignore));
  },
  (ship) => {
    const shipped = ship();
    return unreplicated(() => shipped.catch(ignore));
  },
];

test('a caught rejection changes no command or query, on any thread', () => {
  const check = (): void => {
    for (const catches of CATCHES) {
      const replica = replicaOf(() => catches(down));
      deepStrictEqual([replica.propose('k', 0), replica.read('k')], ['done', 'done'], String(catches));
    }
  };
  check();
  const uninstall = installEnvironment(undefined);
  try {
    check();
  } finally {
    uninstall();
  }
});

test('nor does it stop a plain state or a migration', () => {
  const add = (sum: { n: number }): { n: number } => {
    down().catch(ignore);
    sum.n += 1;
    return sum;
  };
  const replica = new AppliedMachine(
    defineMachine({ version: 2, init: () => ({ n: 0 }), apply: add, query: (sum) => sum, migrations: { 2: add } }),
  );
  replica.raiseRules(RULES_14);
  replica.switchTo(1);
  replica.propose('k', 0);
  replica.switchTo(2);
  deepStrictEqual(replica.read('k'), { n: 2 });
});

test('a rejection to which nothing is chained is a bug, whatever else has been caught', () => {
  const bug = (): Promise<never> => failing(Object.assign(new Error(), { code: 'FORGOTTEN' }));
  for (const catches of CATCHES) {
    const replica = replicaOf(() => [catches(down), bug(), catches(down)]);
    throws(() => replica.propose('k', 0), { code: 'ERR_SYNOD_MACHINE_BUG', machineCode: 'FORGOTTEN' });
  }
});

/** The ways to chain to a promise that only pass its rejection on. */
const FORWARDS: ((failed: Promise<never>) => Promise<unknown>)[] = [
  (failed) => Promise.all([1, Promise.resolve(), failed, failed]),
  (failed) => Promise.all([failed]).then(ignore),
  (failed) => Promise.race([failed]),
  (failed) => failed.then(ignore),
  (failed) => failed.finally(ignore),
  (failed) => {
    const logged = down();
    const next = failed.then(ignore);
    logged.catch(ignore);
    return next;
  },
];

test('a rejection whose chain ends in no catch is a bug, and undoes the writes before it', () => {
  const check = (): void => {
    for (const forwards of FORWARDS)
      for (const catches of CATCHES) {
        let last: Promise<unknown> | undefined;
        let stored: unknown;
        const replica = replicaOf((state) => {
          stored = state.get('n');
          if (last !== undefined) return;
          state.put('n', 1);
          catches(down);
          last = forwards(failing(Object.assign(new TypeError(), { code: 'FORWARDED' })));
          catches(down);
        });
        throws(() => replica.propose('k', 0), { machineCode: 'FORWARDED' }, String(forwards));
        replica.read('k');
        strictEqual(stored, undefined);
      }
  };
  const { all } = Promise;
  check();
  strictEqual(Promise.all, all, "the application's thread keeps its own methods");
  const uninstall = installEnvironment(undefined);
  try {
    check();
  } finally {
    uninstall();
  }
});

test('a rejection that has failed its call is not reported again as unhandled', async () => {
  const unhandled: unknown[] = [];
  const note = (reason: unknown): number => unhandled.push(reason);
  process.on('unhandledRejection', note);
  try {
    for (const forwards of FORWARDS) {
      const replica = replicaOf(() => forwards(failing(new TypeError())));
      throws(() => replica.propose('k', 0), { code: 'ERR_SYNOD_MACHINE_BUG' });
    }
    await new Promise(setImmediate);
  } finally {
    process.off('unhandledRejection', note);
  }
  deepStrictEqual(unhandled, []);
});

test('a refusal or an error of Synod counts although it is caught, also after the failure of a logger', () => {
  for (const catches of CATCHES) {
    const refuses = replicaOf(() => [catches(down), catches(() => failing(refusal('LOW')))]);
    throws(() => refuses.propose('k', 0), { code: 'ERR_SYNOD_REJECTED', machineCode: 'LOW' });
    const writes = replicaOf((state) => catches(async () => state.put('n', 1n) as never));
    throws(() => writes.propose('k', 0), { code: 'ERR_SYNOD_MACHINE_BUG', machineCode: 'ERR_SYNOD_VALUE' });
  }
});

const MISTAKES: ((state: StoreState, context: Context) => unknown)[] = [
  (state) => state.put('n', 1, { ttlMs: 0.5 }),
  (state) => state.get(1 as never),
  (state) => state.ttlMs(1 as never),
  (state) => state.list('', { limit: -1 }),
  (_state, { setTimer }) => setTimer('t', Number.NaN),
  (_state, { cancelTimer }) => cancelTimer(1),
  (_state, { send }) => send('other', 'x'.repeat(70_000)),
  (_state, { enqueue }) => enqueue('', 1),
  (_state, { call }) => call('callee', null),
  (_state, { call }) => call('callee', 'a text'),
  (_state, { read }) => read('other', 0),
  (_state, { index }) => index('any'),
  () => crypto.randomUUID(),
];

test('whatever the state or the context throws counts in a chained promise, but not if a try has caught it', () => {
  const uninstall = installEnvironment(undefined);
  try {
    for (const mistake of MISTAKES) {
      const chains = replicaOf((...given) => Promise.all([(async () => mistake(...given))()]).catch(ignore));
      throws(() => chains.propose('k', 0), { code: 'ERR_SYNOD_MACHINE_BUG' }, String(mistake));
      const catches = replicaOf((...given) => [throws(() => mistake(...given)), down().catch(ignore)]);
      strictEqual(catches.propose('k', 0), 'done');
    }
  } finally {
    uninstall();
  }
});

test('a watched promise works like any other', async () => {
  let [plain, patched]: Promise<number>[] = [];
  replicaOf(() => {
    [plain, patched] = [Promise.resolve(1), Promise.resolve(2)];
    // biome-ignore lint/suspicious/noThenProperty: reason: libraries that cancel promises do this
    Object.assign(patched, { then: ignore });
  }).propose('k', 0);
  deepStrictEqual([Object.keys(plain), await plain.then((n) => n + 1)], [[], 2]);
  strictEqual(patched.then, ignore);
});

test('under the rules of 0.13, a caught rejection refuses the command', () => {
  throws(() => replicaOf(() => CATCHES[0](down), RULES_13).propose('k', 0), { code: 'ERR_SYNOD_REJECTED' });
});

test.run();
