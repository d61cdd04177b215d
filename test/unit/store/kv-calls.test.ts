/** Tests the path of the kv commands and queries of a handle. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { shardOf } from '../../../src/api/routing.ts';
import { type ByteHost, KvCalls, keysOfShards } from '../../../src/store/kv-calls.ts';
import { kv as openStore } from '../../../src/store/open.ts';
import { encodeUpgrade } from '../../../src/wire/kv/encode.ts';
import { kv } from '../../../src/wire/kv/single-key.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { bytes } from '../../support/upgraded-kv.ts';

const test = suite('store/kv-calls');

test("a new shard gets only the caller's commands, and its history is complete", async () => {
  const cluster = new KvCluster();
  const calls = KvCalls.of(cluster.process());
  await Promise.all(['x', 'y'].map((value) => calls.propose('a', kv.put('a', value))));
  assert.is((await calls.history('a', 0, 0)).changes.length, 2);
  assert.is(cluster.commands, 2);
});

test('a call to a machine other than kv is rejected', async () => {
  const malformed = async (): Promise<Uint8Array> => Uint8Array.of(4, ...new Uint8Array(15));
  const host: ByteHost = { routing: { shards: 1, byTag: true }, propose: malformed, read: malformed };
  let message = '';
  await KvCalls.of(host)
    .history('a', 0, 0)
    .catch((error: Error) => (message = error.message));
  assert.match(message, /does not run `kv`/);
});

test('a write that the shard rejects is reported as not done, and not as a failed condition', async () => {
  const host = new KvCluster().process();
  const propose = host.propose.bind(host);
  const store = openStore(host);
  host.propose = (key) => propose(key, encodeUpgrade(0));
  const writes = [
    store.put('a', 'x', { if: 'absent' }),
    store.delete('a', { if: 'present' }),
    store.increment('a'),
    store.atomic().put('a', 'x').commit(),
  ];
  for (const code of await Promise.all(writes.map(codeOf))) assert.is(code, 'ERR_SYNOD_UPGRADING');
  host.propose = propose;
  assert.is(await store.increment('a'), 1);
});

test('keysOfShards returns a key for each shard', () => {
  const routing = { shards: 16, byTag: false };
  assert.equal(
    keysOfShards(routing).map((key) => shardOf(key, routing)),
    Array.from({ length: 16 }, (_, shard) => shard),
  );
});

test('a write waits until an earlier watch has its position', async () => {
  const calls = KvCalls.of(new KvCluster().process());
  const order: string[] = [];
  let begin = (): void => {};
  calls.holdWrites(
    0,
    new Promise<void>((resolve) => (begin = resolve)).then(() => order.push('begun')),
  );
  const written = calls.propose('a', bytes('x')).then(() => order.push('written'));
  calls.holdWrites(0, Promise.reject(new Error('a watch that fails holds nobody up')));
  await new Promise((resolve) => setImmediate(resolve));
  begin();
  await written;
  assert.equal(order, ['begun', 'written']);
});

test('a write waits for a starting watch in its own shard only, and keeps its deadline', async () => {
  const cluster = new KvCluster(64);
  const calls = KvCalls.of(cluster.process());
  const never = new Promise<void>(() => {});
  calls.holdWrites(calls.shardOf('a'), never);
  await calls.propose('b', bytes('x'));
  const codeAt = (options: object) => calls.propose('a', bytes('x'), options).catch(({ code }) => code);
  assert.is(await codeAt({ timeout: 10 }), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeAt({ timeout: -1 }), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeAt({ signal: AbortSignal.abort() }), 'ERR_SYNOD_ABORTED');
});

test.run();
