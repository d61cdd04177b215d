/** Which promises fail a call, and that nothing but the machine's code decides it. */
import { deepStrictEqual, match, ok, strictEqual, throws } from 'node:assert/strict';
import { AsyncLocalStorage, createHook } from 'node:async_hooks';
import { stat } from 'node:fs/promises';
import { promiseHooks, setFlagsFromString } from 'node:v8';
import { runInThisContext } from 'node:vm';
import { suite } from 'uvu';
import { LATEST_LEVEL, RULES_13, RULES_14, rulesOf } from '../../../../src/base/rules.ts';
import { combineMachines } from '../../../../src/machine/combine-machines.ts';
import { defineMachine } from '../../../../src/machine/define-machine.ts';
import { refusal } from '../../../../src/machine/definition/refusal.ts';
import type { StoreState } from '../../../../src/machine/definition/store-state.ts';
import { installEnvironment } from '../../../../src/machine/environment/determinism.ts';
import { packageOf } from '../../../../src/machine/environment/own-code.ts';
import { unreplicated } from '../../../../src/machine/environment/unreplicated.ts';
import { AppliedMachine } from '../../../support/applied-machine.ts';

const test = suite('machine/environment/own-promises');

type Context = Record<string, (...given: unknown[]) => unknown>;
type Work = (state: StoreState, context: Context) => unknown;
type Script = Record<
  'send' | 'log' | 'logAndCatch' | 'logAll' | 'limit' | 'each' | 'failAfter' | 'define',
  (...given: unknown[]) => never
>;

const BUG = { code: 'ERR_SYNOD_MACHINE_BUG' };
const ignore = (): void => {};

/** Functions of a file that has this name. */
const scriptAt = (filename: string): Script =>
  runInThisContext(
    `(() => {
      let lines = 0;
      async function send() { await 0; }
      const flush = () => send().catch(() => {});
      const sent = Promise.resolve();
      const gather = () => Promise.all([sent.finally(() => {})]);
      return {
        send,
        log() { if (++lines % 3 === 0) flush(); },
        logAndCatch() { if (++lines % 3 === 0) flush().catch(() => {}); },
        logAll: () => gather(),
        limit: (work) => new Promise((resolve) => resolve(work())),
        each: (work) => work(),
        async failAfter(work) { work(); throw new Error('failed'); },
        define: (define, work) => define({ state: 'store', apply: () => void work(), query() {} }),
      };
    })()`,
    { filename },
  );
const library = scriptAt('/app/node_modules/batch-log/index.js');

function start(machine: unknown, rules = LATEST_LEVEL): AppliedMachine {
  const replica = new AppliedMachine(machine as never, { shards: 1 });
  replica.raiseRules(rules);
  return replica;
}

/** The command writes 'debit' before the work, and the query 'stored' lists what is stored. */
function replicaOf(work: Work, level = LATEST_LEVEL): AppliedMachine {
  const machine = defineMachine({
    state: 'store',
    transactions: true,
    apply(state: StoreState, _command: unknown, context: Context) {
      state.put('debit', 30);
      work(state, context);
      return 'done';
    },
    query: (state: StoreState, query: unknown, context: Context) =>
      query === 'stored' ? state.list().map(({ key }) => key) : [work(state, context), 'done'][1],
  } as never);
  return start(machine, rulesOf(level, true));
}

/** Runs `check` as on a worker, and returns the warnings. */
function onWorker(check: () => void): string[] {
  const warnings: string[] = [];
  const uninstall = installEnvironment(undefined, (text) => warnings.push(text));
  try {
    check();
  } finally {
    uninstall();
  }
  return warnings;
}

async function check(): Promise<never> {
  throw new Error('no article');
}
async function buy(state: StoreState): Promise<void> {
  await state.get('debit');
  state.put('bought', 30);
}
async function neverAwaits(): Promise<void> {}
async function* lines(): AsyncGenerator<number> {
  yield 1;
}

const MISTAKES: Work[] = [
  async () => void (await check()),
  () => check().catch(ignore),
  () => (async () => check())(),
  () => (async () => (undefined as unknown as string).length)().catch(ignore),
  buy,
  (state) => Promise.resolve().then(() => state.put('bought', 30)),
  (state) => stat('.').then(() => state.put('bought', 30)),
  (state) => [state].forEach(buy),
  (state) => library.each(() => buy(state)),
  () => library.each(neverAwaits),
  () => library.send(),
  () => library.limit(ignore),
  () => library.failAfter(ignore),
  () => stat('.'),
  () => import('node:os'),
  () => lines().next(),
  () => Promise.withResolvers(),
  () => Promise.all([]),
  () => new Function('return (async () => {})()')(),
  () => unreplicated(check).catch(ignore),
  neverAwaits,
];

const CORRECT: Work[] = [
  ignore,
  () => library.log(),
  () => library.logAndCatch(),
  () => library.logAll(),
  () => library.each(() => library.log()),
  () => unreplicated(() => check().catch(ignore)),
  () => unreplicated(neverAwaits),
  () => unreplicated(() => library.send()),
  () => setImmediate(ignore),
];

function checkVerdicts(): void {
  for (const work of MISTAKES) {
    const replica = replicaOf(work);
    throws(() => replica.propose('k', 0), BUG, String(work));
    throws(() => replica.read('k'), BUG, String(work));
    deepStrictEqual(replica.read('k', 'stored'), []);
  }
  for (const work of CORRECT) {
    const replica = replicaOf(work);
    for (let count = 0; count < 3; count++)
      deepStrictEqual([replica.propose('k', 0), replica.read('k')], ['done', 'done'], String(work));
  }
}

test("a promise of the machine's own code fails a command or query, and a library's does not", checkVerdicts);

test('the promises of a failed call are not reported again as unhandled', async () => {
  const unhandled: unknown[] = [];
  const note = (reason: unknown): number => unhandled.push(reason);
  process.on('unhandledRejection', note);
  try {
    for (const work of [check, buy, () => [check(), (undefined as unknown as string).length]])
      throws(() => replicaOf(work).propose('k', 0), BUG);
    await new Promise(setImmediate);
  } finally {
    process.off('unhandledRejection', note);
  }
  deepStrictEqual(unhandled, []);
});

test('the log names the function, its place and the remedy, also if the handler then throws or refuses', () => {
  const refuse = (): never => {
    throw refusal('LOW');
  };
  for (const after of [ignore, refuse, () => (undefined as unknown as string).length]) {
    const warnings = onWorker(() => {
      const replica = replicaOf((state) => [buy(state), after()]);
      throws(() => replica.propose('k', 0), BUG);
      throws(() => replica.read('k'), BUG);
    });
    strictEqual(warnings.length, 2);
    for (const text of warnings)
      match(
        text,
        /The function buy is async.*Remove async.*unreplicated\(\).*\n(?: {4}at initAll .*\n)? {4}at buy \(.*own-promises\.test/,
      );
  }
});

test('a handler cannot catch the failure of a key that it calls', () => {
  const machine = defineMachine({
    state: 'store',
    transactions: true,
    apply: {
      pay(_state: unknown, _command: unknown, { call }: Context) {
        try {
          call('callee', { type: 'buy' });
        } catch {}
      },
    },
    onMessage: { buy: (state: StoreState) => void buy(state) },
    query() {},
  } as never);
  throws(() => start(machine, rulesOf(LATEST_LEVEL, true)).propose('k', { type: 'pay' }), BUG);
});

test('a timer fails without its writes', () => {
  const machine = defineMachine({
    state: 'store',
    apply: (_state, _command, { setTimer }) => setTimer('t', 1),
    onTimer: (state) => void [state.put('debit', 30), buy(state)],
    query: (state) => state.list().length,
  });
  const warnings = onWorker(() => {
    const replica = start(machine);
    replica.propose('k', 0);
    replica.logTimeMs = 10;
    replica.apply();
    strictEqual(replica.read('k'), 0);
  });
  match(warnings.join(), /onTimer threw.*The function buy is async/);
});

test('it stops a plain state and a migration, whose report has the remedy', () => {
  const stops = (error: { details: string }): boolean => /neverAwaits is async.*unreplicated\(\)/.test(error.details);
  const change = (sum: object): object => [sum, neverAwaits()][0];
  const fail = (): never => {
    throw [new Error('another'), neverAwaits()][0];
  };
  for (const step of [change, fail]) {
    const definition = { version: 2, init: () => ({}), query() {}, migrations: { 2: step } };
    throws(() => start(defineMachine({ ...definition, apply: step })).propose('k', 0), stops);
    const replica = start(defineMachine({ ...definition, apply() {} }));
    replica.switchTo(1);
    replica.propose('k', 0);
    throws(() => replica.switchTo(2), stops);
  }
});

test('under earlier rules a call keeps its result, and each place that will fail is logged once', () => {
  for (const level of [RULES_13, RULES_14]) {
    const ship = async (): Promise<void> => void (await 0);
    const warnings = onWorker(() => {
      const replica = replicaOf((_state, { random }) => {
        ship().catch(ignore);
        ship().catch(ignore);
        if (random === undefined) library.send();
        for (const work of CORRECT) work(_state, {});
      }, level);
      for (let count = 0; count < 3; count++)
        deepStrictEqual([replica.propose('k', 0), replica.read('k')], ['done', 'done']);
    });
    const names = warnings.map((text) => /will fail its call once.*The function (\w+) .*unreplicated/.exec(text)?.[1]);
    deepStrictEqual(names, ['ship', 'ship', 'send']);
    ok(warnings.every((text) => /\n {4}at .*own-promises\.test/.test(text)));
  }
});

test('a shard follows the new rule from the record that raises its level', () => {
  const replica = replicaOf(neverAwaits, RULES_14);
  strictEqual(replica.propose('k', 0), 'done');
  replica.raiseRules(rulesOf(LATEST_LEVEL, true));
  throws(() => replica.propose('k', 0), BUG);
});

test('a worker that has replayed a log of 0.14 gives the same verdicts', () => {
  onWorker(() => {
    replicaOf(ignore, RULES_14).propose('k', 0);
    checkVerdicts();
  });
});

test("the settings of stacks and other hooks, as a node's preload may have them, change no verdict", () => {
  const { stackTraceLimit } = Error;
  const descriptor = Object.getOwnPropertyDescriptor(Error, 'prepareStackTrace') as PropertyDescriptor;
  const failing = [neverAwaits, () => library.send()].map((work) => replicaOf(work));
  const correct = CORRECT.map((work) => replicaOf(work));
  const hook = createHook({ init: ignore }).enable();
  const stop = promiseHooks.onInit(ignore);
  try {
    Error.stackTraceLimit = 0;
    for (const format of [() => 'no frames', () => String(Promise.resolve()), () => JSON.parse('')]) {
      Object.defineProperty(Error, 'prepareStackTrace', { configurable: true, get: () => format, set: ignore });
      new AsyncLocalStorage().run(1, () => {
        for (const replica of failing) throws(() => replica.propose('k', 0), BUG);
        for (const replica of correct) strictEqual(replica.propose('k', 0), 'done');
      });
    }
  } finally {
    Object.defineProperty(Error, 'prepareStackTrace', descriptor);
    Error.stackTraceLimit = stackTraceLimit;
    hook.disable();
    stop();
  }
});

test('code that the optimizer has inlined gets the same verdicts', () => {
  setFlagsFromString('--allow-natives-syntax');
  const optimize = runInThisContext(`(function (work, inner) {
    for (const one of [work, ...inner]) %PrepareFunctionForOptimization(one);
    for (let count = 0; count < 6; count++) work();
    %OptimizeFunctionOnNextCall(work);
    work();
    return %ActiveTierIsTurbofan(work);
  })`);
  setFlagsFromString('--no-allow-natives-syntax');
  const { log, send } = scriptAt('/app/node_modules/hot/index.js');
  const [correct, ...mistakes] = [
    () => log(),
    () => void send(),
    () => void neverAwaits(),
    () => void Promise.resolve(),
  ];
  for (const work of [correct, ...mistakes]) {
    const replica = replicaOf(work);
    ok(optimize(work, [log, send, neverAwaits]), String(work));
    for (let count = 0; count < 3; count++)
      if (work === correct) strictEqual(replica.propose('k', 0), 'done');
      else throws(() => replica.propose('k', 0), BUG, String(work));
  }
});

/** The file of a package, as each system, package manager and loader names it. */
const PLACES = [
  '/app/node_modules/@acme/wallet/index.js',
  'file:///usr/lib/node_modules/app/node_modules/@acme/wallet/dist/index.js?v=/node_modules/other/',
  'file:///app/node_modules/.pnpm/@acme+wallet@1.0.0/node_modules/@acme/wallet/index.js',
  '/app/.yarn/cache/@acme-wallet-npm-1.0.0.zip/node_modules/@acme/wallet/index.js',
  'file:///C:/My%20Apps/node_modules/@acme/wallet/index.js',
  'C:\\My Apps\\node_modules\\@acme\\wallet\\index.js',
  'c:/My Apps/node_modules/@acme/wallet/index.js',
  '\\\\?\\UNC\\server\\share\\node_modules\\@acme\\wallet\\index.js',
];

test('a package is known by its name, wherever it is installed', () => {
  for (const place of PLACES) strictEqual(packageOf(place), '@acme/wallet', place);
  for (const place of [
    '/app/packages/wallet/index.js',
    '/srv/old_node_modules/app/index.js',
    'C:\\node_modules.bak\\app\\index.js',
    'file:///app/index.js?from=/node_modules/tsx/index.js',
  ])
    strictEqual(packageOf(place), '', place);
});

test('a package is own code only for the machines that it defines, also as a kind', () => {
  for (const place of PLACES)
    for (const helper of [place, PLACES[0]]) {
      const { logAll } = scriptAt(helper);
      const wallet = scriptAt(place).define(defineMachine, logAll);
      throws(() => start(wallet).propose('k', 0), BUG, place);
      const kinds = { '': wallet, 'log:': scriptAt(place).define(defineMachine, library.logAll) };
      const combined = start(combineMachines({ name: 'bank', version: 1, kinds }));
      combined.switchTo(1);
      throws(() => combined.propose('k', 0), BUG, place);
      strictEqual(combined.propose('log:k', 0), undefined);
      strictEqual(replicaOf(() => logAll()).propose('k', 0), 'done', place);
    }
});

test.run();
