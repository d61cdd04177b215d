/** A test cluster runs a result of `defineMachine` on the calling thread, and leaves that thread as it is. */
import crypto from 'node:crypto';
import { once } from 'node:events';
import { mock } from 'node:test';
import { Worker } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { defineMachine, openPort, type StoreState, unreplicated } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { MachineModules, type UntypedMachine } from '../../support/machine-modules.ts';
import { until } from '../../support/until.ts';
import tally from '../machines/tally.ts';

const test = suite('testing/given-machine');
const DAY_MS = 86_400_000;

/** A machine whose commands each store and return the result of `work`. */
const running = (work: (state: StoreState) => unknown): UntypedMachine =>
  defineMachine({
    state: 'store',
    apply(state) {
      const result = work(state);
      state.put('last', result ?? null);
      return result;
    },
    query: (state) => state.get('last'),
  });

function collectWarnings() {
  const warnings: string[] = [];
  const warn = (_fields: unknown, text: string): void => void warnings.push(text);
  return { warnings, logger: { debug() {}, info() {}, warn, error() {} } };
}

const globalsNow = () => [
  ...[Date, Date.now, Date.prototype.constructor, Date.prototype.getHours, Math.random, crypto.randomUUID],
  ...[
    process.exit,
    process.emit,
    process.stdout.write,
    Error.stackTraceLimit,
    Object.getOwnPropertySymbols(globalThis),
  ],
  ...['uncaughtException', 'unhandledRejection', 'exit', 'worker'].map((event) => process.listenerCount(event)),
];

for (const native of ['auto', 'off'] as const)
  test(`open clusters each run their own machine, with several replicas and shards (native: ${native})`, async () => {
    const before = globalsNow();
    const draws: number[][] = [[], []];
    const open = (index: number) => {
      const machine = running(() => ({ index, count: draws[index].push(Math.random()) && 1, at: Date.now() }));
      return openTestCluster({ machine, replicas: 3, shards: 2, workers: 2, native });
    };
    await using first = await open(0);
    await using second = await open(1);
    for (const key of ['a', 'b', 'c', 'd']) {
      const replies = await Promise.all([first.propose(key, null), second.propose(key, null)]);
      assert.equal([replies[0].index, replies[1].index, await first.read(key, null)], [0, 1, replies[0]]);
    }
    await until(() => draws.flat().length === 24);
    assert.equal([new Set(draws[0]).size, new Set(draws[1]).size], [4, 4], 'the replicas draw the same numbers');
    assert.equal(globalsNow(), before);
  });

test("the machine's date is the real time plus all advances, whatever a test has faked", async () => {
  const realMs = Date.now();
  await using cluster = await openTestCluster({ machine: running(() => [Date.now(), new Date().toISOString()]) });
  await cluster.advance(DAY_MS);
  mock.timers.enable({ apis: ['Date'], now: 5 });
  try {
    const [now, constructed] = await cluster.propose('ann', null);
    assert.equal([now >= realMs + DAY_MS, constructed, Date.now()], [true, new Date(now).toISOString(), 5]);
  } finally {
    mock.timers.reset();
  }
});

test('advance fires the timers of a date, and now() is real, under a faked date', async () => {
  const machine = defineMachine({
    state: 'store',
    apply: (_state, ms: number, { setTimer }) => setTimer('alarm', new Date(Date.now() + ms)),
    onTimer: (state) => state.put('rang', true),
    query: (state) => state.get('rang'),
  });
  const realMs = Date.now();
  await using cluster = await openTestCluster({ machine });
  mock.timers.enable({ apis: ['Date'], now: 5 });
  try {
    await cluster.propose('ann', DAY_MS);
    await cluster.advance(DAY_MS);
    assert.equal([await cluster.read('ann', null), cluster.now() >= realMs + DAY_MS], [true, true]);
  } finally {
    mock.timers.reset();
  }
});

test('the machine keeps the time zone of the open', async () => {
  const { TZ } = process.env;
  try {
    process.env['TZ'] = 'Asia/Tokyo';
    await using cluster = await openTestCluster({ machine: running(() => new Date(0).getHours()) });
    assert.is(await cluster.propose('ann', null), 9);
    process.env['TZ'] = 'UTC';
    assert.equal([await cluster.propose('ann', null), new Date(0).getHours()], [9, 0]);
  } finally {
    if (TZ === undefined) delete process.env['TZ'];
    else process.env['TZ'] = TZ;
  }
});

test('bugs are reported once, crypto throws outside unreplicated, and the state is refused after its call', async () => {
  const { warnings, logger } = collectWarnings();
  let kept: StoreState | undefined;
  const machine = running((state) => {
    kept = state;
    throw new TypeError(`no ${unreplicated(() => crypto.randomUUID()).length}`);
  });
  await using cluster = await openTestCluster({ machine, logger });
  for (const key of ['ann', 'bob']) await cluster.propose(key, null).catch(() => {});
  assert.throws(() => kept?.get('last'), /only be used inside the call/);
  await until(() => warnings.some((text) => /no 36.*given-machine/s.test(text)));
  assert.is(warnings.filter((text) => text.includes('no 36')).length, 1);
  await using drawing = await openTestCluster({ machine: running(() => crypto.randomUUID()), logger });
  assert.match(await drawing.propose('ann', null).catch(String), 'crypto.randomUUID()');
});

test('replicas that diverge on the calling thread name the path as the remedy', async () => {
  const { random } = Math;
  const errors: string[] = [];
  const logger = { ...collectWarnings().logger, error: (_fields: unknown, text: string) => void errors.push(text) };
  await using cluster = await openTestCluster({ machine: running(() => random()), replicas: 3, logger });
  let failure = '';
  while (failure === '') failure = await cluster.propose('ann', null).then(() => '', String);
  for (const text of [failure, errors[0]]) assert.match(text, /saved Math\.random.*pass the machine's path/);
});

test('a restarted worker replays the log with the same machine, on the same thread', async () => {
  let calls = 0;
  const machine = running(() => ++calls && Math.random());
  await using cluster = await openTestCluster({ machine, logger: collectWarnings().logger });
  const drawn = await cluster.propose('ann', null);
  cluster.terminateWorker(0, 0);
  await until(() => calls === 2);
  assert.is(await cluster.read('ann', null), drawn);
});

test('another thread opens a port if the machine is the default of its module, and is refused otherwise', async () => {
  await using cluster = await openTestCluster({ machine: tally });
  const port = cluster.port();
  const source = `import(${JSON.stringify(new URL('../../../src/index.js', import.meta.url))}).then(async ({ openPort }) => {
    const handle = await openPort(require('node:worker_threads').workerData);
    await handle.propose('ann', 5);
    await handle.close();
  })`;
  await once(new Worker(source, { eval: true, workerData: port, transferList: [port] }), 'exit');
  assert.is(await cluster.propose('ann', 1), 6);

  using modules = new MachineModules();
  const fields = "state: 'store', apply() {}, query() {}";
  const { other } = await import(modules.define(fields, `export const other = defineMachine({ ${fields} });`));
  for (const machine of [other, running(() => 1)]) {
    await using refusing = await openTestCluster<UntypedMachine>({ machine });
    assert.match(await openPort(refusing.port()).then(() => 'opened', String), /openPort cannot load/);
  }
});

test.run();
