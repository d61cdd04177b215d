/** Keys with braces, used ids and failed timers, through the public API. */
import { rejects } from 'node:assert/strict';
import { join } from 'node:path';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { openClient } from '../../../src/client/index.ts';
import { failedMessages, failedTimers, kv, openPort, restore } from '../../../src/index.ts';
import { HttpServer } from '../../../src/server/http/server.ts';
import { RespServer } from '../../../src/server/resp/server.ts';
import { upgradeTo } from '../../../src/server/resp/upgrade.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { MachineModules } from '../../support/machine-modules.ts';
import { runCli } from '../../support/run-cli.ts';
import { until } from '../../support/until.ts';

// biome-ignore lint/suspicious/noExplicitAny: reason: the machine has no types
type Any = any;

const test = suite('integration: scopes');
const timeout = 120_000;
const { default: machine } = await import(new URL('../../support/tenant-machine.js?oneShard', import.meta.url).href);
const KEY = { code: 'ERR_SYNOD_KEY' };

async function listOf<Entry>(failed: { list(): AsyncIterable<Entry> }): Promise<Entry[]> {
  const entries: Entry[] = [];
  for await (const entry of failed.list()) entries.push(entry);
  return entries;
}

for (const kind of ['port', 'resp', 'http'])
  test(`${kind}: a brace in a key is refused, and a used id has its own code`, async () => {
    await using db: Any = await openTestCluster({ machine, timeoutMs: timeout });
    const options = { target: db.inBytes, payloadBytesMax: 1 << 16, timeoutMs: timeout };
    const upgrade = kind === 'resp' && { upgrade: upgradeTo(new RespServer(options)) };
    const server = await HttpServer.open({ ...options, listen: { host: '127.0.0.1', port: 0 }, ...upgrade });
    await using _server = { [Symbol.asyncDispose]: () => server.close() };
    const { url } = server;
    await using caller: Any = kind === 'port' ? await openPort(db.port()) : openClient({ url, timeoutMs: timeout });
    const post = (key: string, body: string | Uint8Array, id = '') =>
      fetch(`${url}${typeof body === 'string' ? '' : '/encoded'}/propose?key=${encodeURIComponent(key)}`, {
        ...{ method: 'POST', body: body as string },
        headers: { 'content-type': 'application/octet-stream', 'idempotency-key': id },
      });
    const keyed = (key: string) => typedProtocol({}).encodeCommand(key, { put: 2 });
    for (const key of ['x{ann}', 'ann{', 'ann}']) {
      for (const handle of [db, caller]) {
        await rejects(handle.propose(key, { put: 2 }, { id: 'one' }), KEY);
        await rejects(handle.proposeMany([[key, { put: 2 }]]), KEY);
        await rejects(handle.read(key, 'n'), KEY);
        await rejects(handle.proposeAtomic([[key, { put: 2 }]]), { ...KEY, entry: 0 });
        await rejects(handle.readAtomic([[key, 'n']]), { ...KEY, entry: 0 });
        await rejects(handle.subscribe(key, 'n').next(), KEY);
      }
      for (const body of ['{"put":2}', keyed(key), keyed('ann')]) assert.is((await post(key, body)).status, 400, key);
    }
    assert.match((await runCli(['propose', 'x{ann}', '{"put":2}', '--url', url])).stderr, /without braces/);
    assert.is(await db.read('ann', 'n'), null);

    const store = kv(caller);
    const calls = [
      (n: number) => caller.propose('ann', { put: n }, { id: 'same' }),
      (n: number) => caller.proposeAtomic([['ann', { put: n }]], { id: 'same' }),
      (n: number) => store.put('key', `${n}`, { id: 'same' }),
    ];
    for (const call of calls) {
      await call(1);
      await rejects(call(2), { code: 'ERR_SYNOD_ID_USED', message: /Do not repeat it with a new id/ });
    }
    assert.is((await post('ann', '{"put":3}', 'same')).status, 422);
  });

test('failed timers are listed and counted, and can be retried after a restore into other shards', async () => {
  using scratch = new MachineModules();
  const machine = scratch.define(`state: 'store',
    apply: {
      open: (state) => state.put('account', { balance: 0 }),
      hold: (_state, { amount }, { setTimer }) => setTimer('release', 1, amount),
    },
    onTimer: (state, { value }) => state.put('account', { balance: state.get('account').balance + value }),
    query: (state) => state.get('account').balance`);
  const logger = { debug() {}, warn() {}, info() {}, error() {} };
  const keys = ['ann', 'bob', 'cy', 'dee', 'eve'];
  const [backup, directory] = ['backup', 'restored'].map((name) => join(scratch.root, name));
  {
    await using db = await scratch.open(machine, { shards: 2, logger });
    for (const [amount, key] of keys.entries()) await db.propose(key, { type: 'hold', amount });
    const count = () => db.status().shards.reduce((sum, { replicas }) => sum + (replicas[0].messages?.failed ?? 0), 0);
    await until(() => count() === keys.length);
    await db.backup(backup);
  }
  await restore(backup, directory, { shards: 3, machine });
  await using db = await scratch.open(machine, { shards: 3, directory, logger });
  const failed = failedTimers(db);
  const entries = (await listOf(failed)).sort((one, other) => one.value - other.value);
  assert.equal(
    entries.map(({ key, name, value, error }) => [key, name, value, error.code]),
    keys.map((key, amount) => [key, 'release', amount, 'ERR_SYNOD_MACHINE_FAILED']),
  );
  assert.equal(await listOf(failedMessages(db)), []);
  assert.equal([await failed.remove(entries[0].id), await failed.retry(entries[0].id)], [true, false]);
  for (const { id, key, value } of entries.slice(1)) {
    await db.propose(key, { type: 'open' });
    assert.ok(await failed.retry(id));
    await until(async () => (await db.read(key, null)) === value);
  }
  assert.equal(await listOf(failed), []);
});

test.run();
