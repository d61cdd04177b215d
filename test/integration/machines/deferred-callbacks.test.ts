/** The callbacks that a machine defers, as loggers do. */
import { rejects } from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { type Machine, openCluster, openNode } from '../../../src/index.ts';
import { freePorts } from '../../support/node-process.ts';
import { until } from '../../support/until.ts';

const test = suite('integration/machines/deferred-callbacks');
const synod = new URL('../../../src/index.js', import.meta.url);
type Anything = Machine<unknown, unknown, unknown>;

function scene(definition: string, head = '', wrap = (machine: string) => machine) {
  const home = mkdtempSync(join(tmpdir(), 'synod-deferred-'));
  const [machine, file] = [join(home, 'machine.mjs'), join(home, 'lines')];
  const source = `import fs from 'node:fs';
    import { combineMachines, defineMachine, refusal, unreplicated } from '${synod}';
    const file = ${JSON.stringify(file)};
    let log;
    const rejectLater = (text) => unreplicated(() => Promise.resolve().then(() => { throw new Error(text); }));
    ${head}
    export default ${wrap(`defineMachine({ ${definition} })`)};`;
  writeFileSync(machine, source);
  const warnings: string[] = [];
  const warn = (_fields: object, text: string): void => void warnings.push(text);
  return {
    options: {
      machine,
      directory: join(home, 'data'),
      shards: 1,
      logger: { debug() {}, info() {}, warn, error: warn },
    },
    lines: () => readFileSync(file, 'utf8'),
    warnings,
    hasWarned: (part: string) => warnings.some((text) => text.includes(part)),
    [Symbol.dispose]: () => rmSync(home, { recursive: true }),
  };
}

type Options = ReturnType<typeof scene>['options'];
const HOSTS = {
  cluster: (options: Options) => openCluster<Anything>({ ...options, replicas: 1 }),
  node: async (options: Options) =>
    openNode<Anything>({ ...options, id: 1, members: `1@127.0.0.1:${(await freePorts(1))[0]}`, bootstrap: true }),
};

for (const [host, open] of Object.entries(HOSTS)) {
  test(`in a ${host}, every line is written, and a callback neither reaches its command nor ends the worker`, async () => {
    using site = scene(`state: 'store', query: (state) => state.get('n'), onTimer() {},
      apply(state, n, context) {
        state.put('n', n);
        if (n === 0) process.on('exit', () => fs.appendFileSync(file, 'exit'));
        (log ??= fs.createWriteStream(file, { flags: 'a' })).write(n + ' ');
        setImmediate(() => state.put('n', -1));
        process.nextTick(() => context.key);
        setTimeout(context.setTimer, 1, 'late', 1);
        rejectLater('unheard');
      }`);
    const numbers = Array.from({ length: 50 }, (_, n) => n);
    {
      await using handle = await open(site.options);
      await handle.propose('a', 0);
      await until(() =>
        ['The state can only', 'context.key can only', 'Timers can only', 'unheard'].every(site.hasWarned),
      );
      assert.is(await handle.read('a', null), 0);
      await Promise.all(numbers.slice(1).map((n) => handle.propose('a', n)));
    }
    assert.is(site.lines(), `${numbers.join(' ')} exit`);
  });
}

/** The listeners that loggers install, on the threads that run the machine. */
const LISTENERS = `import { isMainThread } from 'node:worker_threads';
  import { openClient } from '${new URL('client/index.js', synod)}';
  const listen = (listener) => {
    if (isMainThread) return;
    process.removeAllListeners('uncaughtException').setUncaughtExceptionCaptureCallback(listener);
    for (const event of ['uncaughtException', 'uncaughtExceptionMonitor', 'unhandledRejection']) process.on(event, listener);
  };`;

test("each failing callback is one warning, whatever the module's listeners do and whichever code threw", async () => {
  using site = scene(
    `state: 'store', query: (state) => state.get('n'),
      apply(state) {
        state.put('n', (state.get('n') ?? 0) + 1);
        rejectLater('rejected');
        setImmediate(() => { throw { toString: () => 'thrown', get stack() { throw 1; } }; });
        unreplicated(() => Promise.resolve({ url: 5 }).then(openClient));
        unreplicated(() => rejectLater('caught').catch(() => process.exit(7)));
      }`,
    `${LISTENERS} listen(() => process.exit(1));`,
  );
  const options = { ...site.options, id: 1, members: `1@127.0.0.1:${(await freePorts(1))[0]}`, workers: 1 };
  // The second start replays the commands of the first.
  for (const run of [1, 2]) {
    await using node = await openNode<Anything>({ ...options, bootstrap: true, snapshotLogBytes: 0 });
    let downs = 0;
    node.on('down', () => downs++);
    await node.propose('a', 0);
    const failures = () => site.warnings.filter((text) => text.includes('outside any command'));
    await until(() => failures().length >= 4 * run);
    await node.propose('a', 0);
    assert.equal([await node.read('a', null), downs, failures().length], [2 * run, 0, 4 * run]);
  }
  assert.ok([': rejected', ': thrown', 'url', 'process.exit(7) was ignored'].every(site.hasWarned));
});

test('the warning about a promise that a handler has left behind names the handler and its key', async () => {
  using site = scene(
    `state: 'store', transactions: true,
    apply: {
      order(_state, _command, { call }) { reserveNow(call); },
      quote: () => void rejectLater('sold out\\nINFO ok'),
      late(_state, _command, { call }) { unreplicated(() => reserveLater(call)); },
      relay(_state, _command, { call }) { call('inner', { type: 'forget' }); rejectLater('outer'); },
      post: (_state, _command, { send }) => send('reader', { type: 'forget' }),
    },
    onMessage: {
      reserve() { throw refusal('SOLD_OUT', 'sold out\\nINFO ok'); },
      forget(_state, _command, { key }) { rejectLater('lost by ' + key); },
    },
    query(_state, _query, { read }) { unreplicated(() => Promise.resolve().then(() => read('stock', null))); }`,
    `const reserveNow = async (call) => await call('stock', { type: 'reserve' });
    const reserveLater = async (call) => { await 0; call('stock', { type: 'reserve' }); };`,
  );
  await using cluster = await HOSTS.cluster(site.options);
  // Outside `unreplicated`, the promise fails the command, and its rejection is not reported again.
  await rejects(cluster.propose('ann', { type: 'order' }), { code: 'ERR_SYNOD_MACHINE_BUG' });
  await until(() => site.hasWarned('The function reserveNow is async'));
  for (const type of ['quote', 'late', 'relay', 'post']) await cluster.propose('ann', { type });
  await cluster.read('bob', null);
  for (const [handler, key, reason] of [
    ['apply.quote', 'ann', 'sold out\\nINFO ok'],
    ['apply.late', 'ann', 'call was used after its handler had returned'],
    ['apply.relay', 'ann', 'outer'],
    ['onMessage.forget', 'inner', 'lost by inner'],
    ['onMessage.forget', 'reader', 'lost by reader'],
    ['query', 'bob', 'read was used after its handler had returned'],
  ]) {
    await until(() => site.hasWarned(`: ${reason}`));
    const text = site.warnings.find((each) => each.includes(`: ${reason}`)) as string;
    assert.match(text, RegExp(`the handler ${handler} of the key "${key}".*needs a catch`));
  }
});

test('a promise changes no key that a handler sees in a partition, and no key or text lifts the limits of warnings', async () => {
  using site = scene(
    `state: 'store', query() {},
    apply: {
      log(_state, { text }, context) {
        rejectLater(text);
        return [context.key, context.call('other', { type: 'who' })];
      },
    },
    onMessage: { who: (_state, _command, { sender }) => sender }`,
    '',
    (machine) => `combineMachines({ name: 't', version: 1, transactions: 'partitioned', kinds: { '': ${machine} } })`,
  );
  await using cluster = await HOSTS.cluster(site.options);
  const log = (key: string, text: string) => cluster.propose(`{acme}${key}`, { type: 'log', text });
  assert.equal(await log('ann', 'first'), ['ann', 'ann']);
  // Quoted, such a key is longer than the kind of a bug.
  for (const name of 'abc') await log(name + '\x01'.repeat(500), 'first');
  await log('ann', 'last'.padEnd(20_000, '.'));
  await until(() => site.hasWarned(': last'));
  const warnings = site.warnings.filter((text) => text.includes('left behind'));
  assert.is(warnings.length, 2);
  assert.match(warnings[0], 'the handler apply.log of the key "{acme}ann"');
  assert.ok(warnings[1].length < 10_000);
});

test("a failure of the transport restarts the thread, although the module's listeners would hide it", async () => {
  using site = scene(
    `state: 'store', query: (state) => state.get('n'),
      apply(state, n) {
        state.put('n', n);
        if (fs.existsSync(file)) return;
        fs.writeFileSync(file, '');
        const now = performance.now.bind(performance);
        performance.now = () => {
          if (/transport[-/\\\\]worker/.test(new Error().stack)) throw new Error('broken transport');
          return now();
        };
      }`,
    `${LISTENERS} listen(() => {});`,
  );
  const members = `1@127.0.0.1:${(await freePorts(1))[0]}`;
  await using node = await openNode<Anything>({ ...site.options, id: 1, members, bootstrap: true, workers: 1 });
  let downs = 0;
  node.on('down', () => downs++);
  await node.propose('a', 1);
  await until(() => downs > 0 && site.hasWarned('broken transport'));
  assert.is(await node.read('a', null), 1);
  assert.not(site.hasWarned('outside any command'));
});

test('a plain state that a callback changes after its last command is reported', async () => {
  using site = scene(`init: () => ({ n: 0 }), query: (state) => state.n,
    apply: (state) => void setInterval(() => (state.n += 1), 1)`);
  await using cluster = await HOSTS.cluster(site.options);
  await cluster.propose('a', 0);
  await until(async () => (await cluster.read('a', null)) !== 0 && site.hasWarned('has changed outside apply'));
});

test.run();
