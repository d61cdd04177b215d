/** Refusals with data and subscriptions, through every kind of handle and client of one cluster. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { getEventListeners } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { defineMachine, kv, openPort, type SynodError } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { upgradeTo } from '../../../src/server/resp/upgrade.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { codeOf } from '../../support/code-of.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import auction from './auction-machine.ts';

const test = suite('integration: answers of a machine');
const timeout = 120_000;
const OVER = { value: undefined, done: true };
const scope = new AsyncLocalStorage<string>();

async function openAll() {
  const cluster = await openTestCluster<typeof auction>({
    machine: new URL('./auction-machine.js', import.meta.url),
    shards: 2,
    timeoutMs: timeout,
  });
  const options = { target: cluster.inBytes, payloadBytesMax: 1 << 16, timeoutMs: timeout };
  const listen = { host: '127.0.0.1', port: 0 };
  const upgrading = await HttpServer.open({ ...options, listen, upgrade: upgradeTo(new RespServer(options)) });
  const plain = await HttpServer.open({ ...options, listen });
  const { url } = upgrading;
  const callers = {
    cluster,
    port: await openPort<typeof auction>(cluster.port()),
    byValue: openClient({ url, machine: auction, timeoutMs: timeout }),
    byType: openClient<typeof auction>({ url, timeoutMs: timeout }),
    http: openClient<typeof auction>({ url: plain.url, timeoutMs: timeout }),
  };
  return { cluster, callers, servers: [upgrading, plain], url };
}

let all: Awaited<ReturnType<typeof openAll>>;
test.before(async () => {
  all = await scope.run('opener', openAll);
});
test.after(async () => {
  for (const caller of Object.values(all.callers).reverse()) await caller.close();
  await Promise.all(all.servers.map((server) => server.close(10)));
});

const bid = (key: string, amount: number) => all.cluster.propose(key, { type: 'bid', amount });
const errorOf = (call: Promise<unknown>): Promise<SynodError> =>
  call.then(
    () => assert.unreachable('The call must fail.') as never,
    (error) => error,
  );

for (const name of ['cluster', 'port', 'byValue', 'byType', 'http'] as const) {
  test(`${name}: a subscription yields the answer, and each new one by command, timer, message or expiry`, async () => {
    const { cluster } = all;
    const key = name;
    await using prices = all.callers[name].subscribe(key, null);
    const after = async (change: () => Promise<unknown>): Promise<number | undefined> => {
      const [{ value }] = await Promise.all([prices.next(), change()]);
      return value;
    };
    assert.equal(await prices.next(), { value: 0, done: false });
    assert.is(await after(() => bid(name, 1)), 1);
    await cluster.propose(key, { type: 'later', amount: 2 });
    assert.is(await after(() => cluster.advance(60_000)), 2);
    assert.is(await after(() => cluster.propose('agent', { type: 'relay', to: key, amount: 3 })), 3);
    const withoutEffect = async (): Promise<void> => {
      for (const amount of [1, 2, 3]) await cluster.propose(key, { type: 'note', amount });
      await cluster.propose(key, { type: 'briefly', amount: 4 });
    };
    assert.is(await after(withoutEffect), 4);
    assert.is(await after(() => cluster.advance(60_000)), 0);
    for (const amount of [5, 6, 7]) await bid(key, amount);
    assert.is((await prices.next()).value, 7);
  });

  test(`${name}: refusals of commands, queries and the schema carry their data`, async () => {
    const caller = all.callers[name];
    const fields = ({ code, machineCode, machineData }: SynodError) => [code, machineCode, machineData];
    const low = { type: 'bid', amount: 5 } as const;
    await bid(`refusing ${name}`, 9);
    const refused = ['ERR_SYNOD_REJECTED', 'LOW', { minimum: 10n }];
    assert.equal(fields(await errorOf(caller.propose(`refusing ${name}`, low))), refused);
    assert.equal(fields(await errorOf(all.cluster.propose(`refusing ${name}`, low, { id: 'first' }))), refused);
    await bid(`refusing ${name}`, 20);
    assert.equal(fields(await errorOf(caller.propose(`refusing ${name}`, low, { id: 'first' }))), refused);

    const hidden = ['ERR_SYNOD_REJECTED', 'HIDDEN', new Set([20])];
    assert.equal(fields(await errorOf(caller.read(`refusing ${name}`, { unless: 20 }))), hidden);
    const answers = caller.subscribe(`refusing ${name}`, { unless: 20 });
    assert.equal([fields(await errorOf(answers.next())), await answers.next()], [hidden, OVER]);

    const { code, issues } = await errorOf(caller.propose('any', { type: 'bid', amount: -1 }));
    assert.equal([code, issues], ['ERR_SYNOD_VALUE', [{ message: 'negative', path: ['amount'] }]]);
    if ('protocol' in caller) assert.is(caller.protocol, name === 'http' ? 'http' : 'resp');
  });
}

test('a subscription catches up after the history of its shard has been overwritten', async () => {
  await using prices = all.cluster.subscribe('flooded', null);
  await prices.next();
  await bid('flooded', 1);
  // The long keys also overwrite the history that has no values.
  const [store, key, text] = [kv(all.cluster), `${'other'.repeat(200)}{flooded}`, 'x'.repeat(4000)];
  await Promise.all(Array.from({ length: 1100 }, () => store.put(key, text)));
  assert.is((await prices.next()).value, 1);
  const [{ value }] = await Promise.all([prices.next(), bid('flooded', 2)]);
  assert.is(value, 2);
});

test('large writes to other keys do not make a subscription read again', async () => {
  let queries = 0;
  const machine = defineMachine({
    state: 'store',
    apply: (state, size: number) => state.put('text', 'x'.repeat(size)),
    query: (state) => ++queries && state.get<string>('text'),
  });
  await using cluster = await openTestCluster({ machine, timeoutMs: timeout });
  await using texts = cluster.subscribe('idle', null);
  await texts.next();
  await Promise.all([texts.next(), cluster.propose('idle', 1)]);
  for (let n = 0; n < 6; n++) await cluster.propose('busy', 900_000);
  // This subscription starts later, so its change is seen after the idle one has caught up.
  await using marks = cluster.subscribe('mark', null);
  const changed = texts.next();
  await marks.next();
  await Promise.all([marks.next(), cluster.propose('mark', 1)]);
  await cluster.propose('idle', 2);
  assert.equal([(await changed).value, queries], ['xx', 5]);
});

test('among more subscriptions than a query has ranges, each gets its own changes', async () => {
  for (const [round, caller] of [all.cluster, all.callers.byValue].entries()) {
    const each = Array.from({ length: 200 }, (_, n) => caller.subscribe(`crowd ${round} ${n}`, null));
    await Promise.all(each.map((one) => one.next()));
    const answers = Promise.all(each.map(async (one) => (await one.next()).value));
    const amounts = each.map((_, n) => n + 1);
    await Promise.all(
      amounts.flatMap((amount, n) => [bid(`crowd ${round} ${n}x`, 999), bid(`crowd ${round} ${n}`, amount)]),
    );
    assert.equal(await answers, amounts);
  }
});

test('a signal, return and close each end a subscription that waits', async () => {
  const stop = new AbortController();
  await using client = openClient<typeof auction>({ url: all.url, timeoutMs: timeout });
  await using port = await openPort<typeof auction>(all.cluster.port());
  const each = [
    all.cluster.subscribe('idle', null, { signal: stop.signal }),
    all.cluster.subscribe('idle', null, { signal: stop.signal }),
    client.subscribe('idle', null),
    port.subscribe('idle', null),
  ];
  for (const subscription of each) await subscription.next();
  const [aborted, returned, ...closed] = each.map((subscription) => subscription.next());
  const codes = Promise.all(closed.map(codeOf));
  await Promise.all([all.cluster, client, port].map((caller) => caller.read('idle', null)));
  assert.equal([await each[1].return(), await returned], [OVER, OVER]);
  stop.abort();
  assert.equal([await aborted, getEventListeners(stop.signal, 'abort')], [OVER, []]);
  assert.equal(await all.cluster.subscribe('idle', null, { signal: stop.signal }).next(), OVER);
  await Promise.all([client.close(), port.close()]);
  assert.equal(await codes, ['ERR_SYNOD_CLOSED', 'ERR_SYNOD_CLOSED']);
});

test('subscribe copies its query, and rejects invalid keys and options', async () => {
  for (const caller of [all.cluster, all.callers.byValue, all.callers.byType]) {
    const query = { unless: 1 };
    await using answers = caller.subscribe('copied', query);
    query.unless = 0;
    assert.is((await answers.next()).value, 0);
    for (const key of ['', 'a}', 'x'.repeat(1025), 7 as never])
      assert.is(await codeOf(caller.subscribe(key, null).next()), 'ERR_SYNOD_KEY');
    for (const options of [{ timeout: 5 }, { signal: 5 }, new AbortController().signal])
      assert.throws(
        () => caller.subscribe('a', null, options as never),
        (error: SynodError) => error.code === 'ERR_SYNOD_CONFIG',
      );
  }
});

test('subscribe rejects a machine that is not store-backed', async () => {
  using modules = new MachineModules();
  const plain = modules.define('init: () => 0, apply() {}, query: () => 0');
  await using cluster = await modules.open(plain, { durability: 'memory' });
  assert.match((await errorOf(cluster.subscribe('a', null).next())).message, "state: 'store'");
});

test('subscriptions whose keys together exceed payloadBytesMax get their changes', async () => {
  await using cluster = await openTestCluster({ machine: auction, payloadBytesMax: 1024, timeoutMs: timeout });
  const keys = ['a', 'b', 'c'].map((letter) => letter.repeat(300));
  const each = keys.map((key) => cluster.subscribe(key, null));
  await Promise.all(each.map((prices) => prices.next()));
  const changed = Promise.all(each.map(async (prices) => (await prices.next()).value));
  const bids = keys.map((key) => cluster.propose(key, { type: 'bid', amount: 4 }));
  assert.equal((await Promise.all([changed, ...bids]))[0], [4, 4, 4]);
});

test("the reads that watches share run in the context that opened the handle, not in the first watch's", async () => {
  const stop = new AbortController();
  const contexts = new Set<string | undefined>();
  const note = (): void => void contexts.add(scope.getStore());
  await using port = await scope.run('port', () => openPort(all.cluster.port()));
  const watchIn = (name: string, signal = new AbortController().signal) =>
    scope.run(name, async () => {
      const changes = kv(port).watch('news', { signal })[Symbol.asyncIterator]();
      await Promise.all([changes.next(), kv(port).put('news', name)]);
      return { changes, pending: changes.next() };
    });
  const first = await watchIn('first', stop.signal);
  void first.pending.then(() => first.changes.next());
  const { changes, pending } = await watchIn('second');
  stop.abort();
  subscribe('tracing:synod:read:start', note);
  await Promise.all([pending, kv(port).put('news', 'later')]);
  unsubscribe('tracing:synod:read:start', note);
  await changes.return?.();
  // The cluster's own feeds serve the remote clients.
  contexts.delete('opener');
  assert.equal([...contexts], ['port']);
});

test.run();
