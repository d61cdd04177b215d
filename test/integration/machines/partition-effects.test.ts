/** A partitioned machine with a codec of its own, timers and jobs. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { combineMachines, defineMachine, failedMessages, kv, refusal } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { upgradeTo } from '../../../src/server/resp/upgrade.ts';
import { queue } from '../../../src/store/recipes/queue.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { until } from '../../support/until.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const timeout = 120_000;
const NAMES = ['a', 'ab', 'müller'];

/** No built-in codec can read its bytes, which begin like a partition. */
const codec = {
  encode: (value: Any) => Buffer.from(`{z}${JSON.stringify([value])}`),
  decode: (bytes: Uint8Array): Any => JSON.parse(Buffer.from(bytes).toString().slice(3))[0],
};

const counter = defineMachine({
  state: 'store',
  codec,
  apply(state, { add = 0, call, send, partition, ms, cancel, job, refuses }: Any, context): number {
    state.put('count', (state.get<number>('count') ?? 0) + add);
    if (call) context.call(call, { add });
    if (send) context.send(send, { add, refuses: send === 'closed' }, { partition });
    if (ms) context.setTimer('due', ms, { add: 100, call: 'third', job: 'timer' });
    if (cancel) context.cancelTimer('due');
    if (job) context.enqueue('mail', `${job} ${context.partition} ${context.key}`);
    if (refuses) throw refusal('REFUSED');
    return state.get('count') as number;
  },
  onTimer: (_state, { value }, { call }) => void call('other', value),
  query: (state, query: Any, { index }): Any =>
    query === 'all'
      ? index('byCount')
          .list([])
          .map(({ key, value }) => [key, value])
      : (state.get('count') ?? 0),
  indexes: { byCount: { of: 'count', by: (count: number) => [count] } },
});
const machine = combineMachines({ name: 'counters', version: 1, transactions: 'partitioned', kinds: { '': counter } });

const open = (): Promise<Any> => openTestCluster({ machine, shards: 4, timeoutMs: timeout });

const test = suite('integration: effects in partitions');

for (const kind of ['embedded', 'resp', 'http'])
  test(`${kind}: a custom codec serves calls, ids, indexes, subscriptions and messages`, async () => {
    await using db = await open();
    const options = { target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs: timeout };
    const upgrade = kind === 'resp' && { upgrade: upgradeTo(new RespServer(options)) };
    const server = await HttpServer.open({ ...options, listen: { host: '127.0.0.1', port: 0 }, ...upgrade });
    await using _server = { [Symbol.asyncDispose]: () => server.close() };
    await using client: Any = openClient({ url: server.url, machine, timeoutMs: timeout });
    const caller = kind === 'embedded' ? db : client;
    for (const [at, name] of NAMES.entries()) {
      const [one, two] = [`{${name}}one`, `{${name}}two`];
      const answers = caller.subscribe(two, 'all');
      assert.equal((await answers.next()).value, []);
      const entries = [
        [one, { add: at + 1, call: 'two' }],
        [two, { add: 10 }],
      ];
      for (const handle of [caller, db]) {
        assert.equal(await handle.proposeAtomic(entries, { id: 'same' }), [at + 1, at + 11]);
        assert.is(await handle.propose(one, { add: 0 }, { id: 'same' }), at + 1);
      }
      assert.equal((await answers.next()).value, Object.entries({ one: at + 1, two: at + 11 }));
      await answers.return();
      assert.equal(await caller.readAtomic([one, two].map((key) => [key, null])), [at + 1, at + 11]);
      const [entry] = await caller.index('byCount').list([name], { from: 10 }).toArray();
      assert.equal([entry.key, entry.value], [two, at + 11]);
      assert.is(
        (await kv(caller, { prefix: `{${name}}`, codec, machineValues: true }).get('{two}count'))?.value,
        at + 11,
      );
    }
    await caller.propose('{a}one', { add: 5, send: 'one', partition: 'müller' });
    await caller.propose('{a}one', { add: 7, send: 'closed', partition: 'ab' });
    await db.delivered();
    assert.is(await caller.read('{müller}one', null), 8);
    const failed: unknown[] = [];
    for await (const { from, to, command } of failedMessages(caller, codec).list()) failed.push([from, to, command]);
    assert.equal(failed, [['{a}one', '{ab}closed', { add: 7, refuses: true }]]);
  });

test('timers with one name and one key belong to their partitions, and call within them', async () => {
  await using db = await open();
  const thirds = () => Promise.all(NAMES.map((name) => db.read(`{${name}}third`, null)));
  for (const name of NAMES) await db.propose(`{${name}}one`, { ms: 3_600_000 });
  await db.propose('{ab}one', { cancel: true });
  await db.propose('{müller}one', { ms: 7_200_000 });
  await db.advance(3_600_000);
  assert.equal(await thirds(), [100, 0, 0]);
  await db.advance(3_600_000);
  assert.equal(await thirds(), [100, 0, 100]);
});

test('the warning about a failed timer names its partition', async () => {
  const failing = defineMachine({
    state: 'store',
    apply: (_state, _command, { setTimer }) => setTimer('bill', 1000),
    onTimer() {
      throw refusal('BROKEN');
    },
    query: () => null,
  });
  const machine = combineMachines({ name: 'timers', version: 1, transactions: 'partitioned', kinds: { '': failing } });
  const warnings: string[] = [];
  const warn = (_fields: object, text: string): void => void warnings.push(text);
  await using db = await openTestCluster({ machine, logger: { debug() {}, info() {}, warn, error: warn } });
  await db.propose('{acme}plan', null);
  await db.advance(1000);
  await until(() => warnings.length > 0);
  assert.match(warnings.join(), 'the timer "bill" of the key "{acme}plan"');
});

test('all partitions share a queue, which gets one job from each command, transaction and timer', async () => {
  await using db = await open();
  for (const name of NAMES) {
    const key = `{${name}}one`;
    for (const _ of [1, 2]) await db.propose(key, { job: 'command', ms: 3_600_000 }, { id: 'same' });
    await db.proposeAtomic([[key, { job: 'transaction' }]]);
    const refused = db.proposeAtomic([{ job: 'refused' }, { refuses: true }].map((command) => [key, command]));
    assert.is(await refused.catch(({ machineCode }: Any) => machineCode), 'REFUSED');
  }
  await db.advance(3_600_000);
  await db.delivered();
  const expected = NAMES.flatMap((name) => [`command ${name} one`, `transaction ${name} one`, `timer ${name} other`]);
  const [mail, done, jobs] = [queue<string>(db, 'mail'), new AbortController(), new Map<string, string>()];
  assert.is((await mail.status()).waiting, expected.length);
  await mail.process(
    async ({ id, value }) => {
      if (jobs.set(id, value).size === expected.length) done.abort();
    },
    { signal: done.signal },
  );
  assert.equal([...jobs.values()].sort(), expected.sort());
});

test.run();
