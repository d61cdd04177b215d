/** Exactly-once runs against real kv machines, over the pipelined protocol and over plain HTTP. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SynodError } from '../../../src/base/errors.ts';
import { openClient } from '../../../src/client/client.ts';
import { Authorizer, digestOf } from '../../../src/server/auth.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { mayGrow } from '../../../src/wire/kv/encode.ts';
import { KV_RUN, RANGE_COUNT } from '../../../src/wire/kv/layout.ts';
import { codeOf } from '../../support/code-of.ts';
import { openEndpoint } from '../../support/http-endpoint.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { serve } from '../../support/kv-endpoint.ts';

const DAY_MS = 86_400_000;
const range = (count: number): number[] => Array.from({ length: count }, (_, i) => i);

for (const [protocol, options] of [
  ['pipelined', {}],
  ['HTTP', { upgrade: false }],
] as const) {
  const test = suite(`client/run-writer, ${protocol}`);
  const cleanups: (() => unknown)[] = [];
  test.after.each(async () => {
    for (const cleanup of cleanups.splice(0)) await cleanup();
  });

  async function open(payloadBytesMax = 1 << 16) {
    const cluster = new KvCluster(1);
    const nodes = [
      await serve(cluster, { ...options, payloadBytesMax }),
      await serve(cluster, { ...options, payloadBytesMax }),
    ];
    const client = openClient({ url: nodes.map(({ url }) => url), timeoutMs: 60_000 });
    cleanups.push(() => Promise.all([client.close(), ...nodes.map(({ endpoint }) => endpoint.close(10))]));
    const store = kv(client);
    await store.increment('warm');
    const intercept = (propose: (key: string, command: Uint8Array) => Promise<Uint8Array>): void => {
      for (const { target } of nodes) target.propose = propose;
    };
    return { cluster, client, store, intercept };
  }

  test('concurrent writes share runs, and each gets its own revision and reply', async () => {
    const { cluster, store } = await open();
    const before = cluster.commands;
    const revisions = await Promise.all(range(600).map((i) => store.put(`k${i}`, `${i}`)));
    assert.is(new Set(revisions).size, 600);
    assert.ok(cluster.commands - before < 30);
    assert.is(cluster.lastCommand[0], KV_RUN);
    const entries = await Promise.all(range(300).map((i) => store.get(`k${i}`)));
    assert.equal(
      entries,
      range(300).map((i) => ({ value: `${i}`, revision: revisions[i] })),
    );
  });

  test('a copy that a node forwards at once, or days later, is not applied again', async () => {
    const { cluster, store, intercept } = await open();
    let held: [string, Uint8Array] | undefined;
    intercept(async (key, command) => {
      if (held !== undefined) return cluster.apply(key, command);
      held = [key, command];
      return new Promise(() => {});
    });
    assert.is(await store.increment('n'), 1);
    for (const delayMs of [0, 80_000, 3 * DAY_MS]) {
      cluster.advance(delayMs);
      cluster.apply(...(held as [string, Uint8Array]));
      assert.is((await store.get('n'))?.value, '1');
    }
    assert.is(await store.increment('n'), 2, 'a run that expired because of a stale estimate is repeated');
  });

  test('a lost reply is recovered, unless the record has expired meanwhile', async () => {
    const { cluster, store, intercept } = await open();
    let delayMs: number | undefined = 0;
    intercept(async (key, command) => {
      const reply = cluster.apply(key, command);
      if (delayMs === undefined) return reply;
      cluster.advance(delayMs);
      delayMs = undefined;
      throw new SynodError('ERR_SYNOD_OUTCOME_UNKNOWN', 'The reply was lost.');
    });
    assert.is(await store.increment('n'), 1);
    delayMs = DAY_MS;
    assert.is(await codeOf(store.increment('n')), 'ERR_SYNOD_OUTCOME_UNKNOWN');
    assert.is((await store.get('n'))?.value, '2');
  });

  test('writes continue in order after a restore of a shard that had never been written', async () => {
    const { store, intercept } = await open();
    const restored = new KvCluster(1);
    intercept(async (key, command) => restored.apply(key, command));
    const sums = await Promise.all(range(4).map((i) => store.increment('n', 1, { timeout: 60_000 / (i + 1) })));
    assert.equal(sums, [1, 2, 3, 4]);
  });

  test('the records of a client do not grow with its writes, and expire', async () => {
    const { cluster, store } = await open();
    const all = { from: Uint8Array.of(0xff), to: new Uint8Array(), flags: RANGE_COUNT };
    const records = async () => (await KvCalls.of(cluster.process()).range('0', all)).count;
    for (let i = 0; i < 200; i++) await store.put('k', 'v');
    assert.is(await records(), 1);
    cluster.advance(DAY_MS);
    assert.is(await records(), 0);
  });

  test('a client with the read role runs a transaction that only reads', async () => {
    const access = new Authorizer([{ name: 'reader', role: 'read', token: digestOf('secret') }], '');
    const { target, endpoint, url } = await serve(new KvCluster(1), { ...options, access });
    cleanups.push(() => endpoint.close(10));
    await Promise.all([kv(target).put('a', '1'), kv(target).put('b', '2')]);
    await using client = openClient({ url, token: 'secret' });
    assert.is(
      await kv(client).transaction(async (tx) => `${(await tx.get('a'))?.value}${(await tx.get('b'))?.value}`),
      '12',
    );
    assert.is((await kv(client).atomic().get('a').get('b').commit()).ok, true);
    assert.is(await codeOf(kv(client).put('a', '3')), 'ERR_SYNOD_ACCESS');
  });

  test('more batches than slots wait for their turn', async () => {
    const { store } = await open();
    const sums = await Promise.all(range(300).map((i) => store.increment('n', 1, { timeout: 60_000 + i })));
    assert.is(Math.max(...sums), 300);
  });

  test('a run above payloadBytesMax is split, and only an oversized command fails', async () => {
    const { store } = await open(256);
    const puts = [store.put('a', 'x'.repeat(210)), store.put('b', 'y'), store.put('c', 'z'.repeat(300))];
    const outcomes = await Promise.all(
      puts.map((put) =>
        put.then(
          () => 'ok',
          ({ code }) => code,
        ),
      ),
    );
    assert.equal(outcomes, ['ok', 'ok', 'ERR_SYNOD_PAYLOAD_TOO_LARGE']);
  });

  test('in a full state, the deletes among many refused puts are sent again as one run', async () => {
    const { cluster, store, intercept } = await open();
    await store.putMany(range(3).map((i) => [`old${i}`, 'x']));
    let runs = 0;
    intercept(async (key, command) => {
      runs += 1;
      if (mayGrow(command)) throw new SynodError('ERR_SYNOD_STATE_FULL', 'Full.');
      return cluster.apply(key, command);
    });
    const isDelete = (i: number): boolean => i % 30 === 29;
    const write = (i: number) => (isDelete(i) ? store.delete(`old${Math.floor(i / 30)}`) : store.put(`k${i}`, 'x'));
    const outcomes = await Promise.all(range(100).map((i) => write(i).catch(({ code }) => code)));
    assert.equal(
      outcomes,
      range(100).map((i) => isDelete(i) || 'ERR_SYNOD_STATE_FULL'),
    );
    assert.ok(runs < 20, `${runs} runs`);
  });

  test('after a change of the shard count, no key is written to the wrong shard', async () => {
    const old = await serve(new KvCluster(1), options);
    await using client = openClient({ url: old.url });
    const store = kv(client);
    await store.put('a', 'x');
    const listen = old.endpoint.address;
    await old.endpoint.close(10);
    const next = await serve(new KvCluster(4), options);
    const endpoint = await openEndpoint({
      ...options,
      target: next.target,
      listen,
      payloadBytesMax: 1 << 16,
      timeoutMs: 1000,
    });
    cleanups.push(() => Promise.all([endpoint.close(10), next.endpoint.close(10)]));
    assert.is(await store.get('a'), undefined);
    await Promise.all(range(20).map((i) => store.put(`k${i}`, 'v')));
    for (const i of range(20)) assert.is((await kv(next.cluster.process()).get(`k${i}`))?.value, 'v');
  });

  test('a write that may have been applied before the shard count changed is not sent again', async () => {
    const old = await serve(new KvCluster(1), options);
    await using client = openClient({ url: old.url });
    await kv(client).put('a', '0');
    const arrived = new Promise<void>((resolve) => {
      old.target.propose = () => new Promise(() => resolve());
    });
    const outcome = codeOf(kv(client).increment('a'));
    await arrived;
    const listen = old.endpoint.address;
    await old.endpoint.close(10);
    const next = await serve(new KvCluster(4), { ...options, listen });
    cleanups.push(() => next.endpoint.close(10));
    assert.is(await outcome, 'ERR_SYNOD_OUTCOME_UNKNOWN');
    assert.is(await kv(client).get('a'), undefined);
  });

  test.run();
}
