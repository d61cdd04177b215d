/** Batch calls, and single calls that share a signal, on a real cluster. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import { getEventListeners } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BATCH_WINDOW, proposeMany } from '../../../src/api/batch.ts';
import type { Sender } from '../../../src/api/calls.ts';
import { json } from '../../../src/api/codecs/codecs.ts';
import { lock } from '../../../src/client/recipes/index.ts';
import { BatchError, kv, SynodError } from '../../../src/index.ts';
import { openTestCluster } from '../../../src/testing/index.ts';

let cluster: Awaited<ReturnType<typeof openTestCluster>>;

async function failureOf(call: Promise<unknown>): Promise<BatchError> {
  const error = await call.then(undefined, (reason) => reason);
  assert.ok(error instanceof BatchError);
  return error;
}

const outcomesOf = ({ results }: BatchError): string[] =>
  results.map((result) => (result.status === 'fulfilled' ? 'done' : result.reason.code));

const test = suite('batch calls');
test.before(async () => {
  cluster = await openTestCluster({ shards: 4 });
});
test.after(() => cluster.close());

test('results are in the order of the entries, across shards and windows', async () => {
  const store = kv<{ n: number }>(cluster, { prefix: 'é/', codec: json });
  const keys = Array.from({ length: 2 * BATCH_WINDOW + 5 }, (_, n) => `ключ-${n}`);
  const revisions = await store.putMany(new Map(keys.map((key, n) => [key, { n }])));
  const expected = revisions.map((revision, n) => ({ value: { n }, revision }));
  assert.equal(await store.getMany([...keys, 'absent']), [...expected, undefined]);
  assert.equal(await store.deleteMany([keys[0], 'absent', keys[0]]), [true, false, false]);
  assert.equal(await store.putMany([]), []);
});

test('the later entry of a key wins, and ttlMs applies to every entry', async () => {
  const store = kv(cluster, { prefix: 'ttl/' });
  const entries = ['a', 'b', 'a'].map((key, n) => [key, `${n}`] as const);
  await store.putMany(entries, { ttlMs: 3_600_000 });
  assert.is((await store.get('a'))?.value, '2');
  await cluster.advance(3_600_001);
  assert.equal(await store.getMany(['a', 'b']), [undefined, undefined]);
});

test('a failure says which entries were written', async () => {
  const store = kv(cluster, { prefix: 'failure/' });
  const entries = [['a', 'x'], ['b', 'x'.repeat(1 << 20)], ['c', 5], 'd', ['e', 'x']];
  const error = await failureOf(store.putMany(entries as never));
  assert.equal(outcomesOf(error), [
    'done',
    'ERR_SYNOD_PAYLOAD_TOO_LARGE',
    'ERR_SYNOD_VALUE',
    'ERR_SYNOD_CONFIG',
    'done',
  ]);
  assert.equal(
    [error.code, error.retryable, error instanceof SynodError],
    ['ERR_SYNOD_PAYLOAD_TOO_LARGE', false, true],
  );
  assert.is(await store.count(''), 2);
});

test('after a failure the remaining windows are not sent', async () => {
  const store = kv(cluster, { prefix: 'window/' });
  const entries = Array.from({ length: BATCH_WINDOW + 1 }, (_, n) => [`${n}`, n === 0 ? 0 : 'x']);
  assert.is(outcomesOf(await failureOf(store.putMany(entries as never))).at(-1), 'ERR_SYNOD_ABORTED');
  assert.is(await store.count(''), BATCH_WINDOW - 1);
});

test('an aborted batch writes nothing and is retryable; a string is not a batch', async () => {
  const store = kv(cluster, { prefix: 'aborted/' });
  const error = await failureOf(store.putMany([['a', 'x']], { signal: AbortSignal.abort() }));
  assert.equal([error.code, error.retryable, await store.get('a')], ['ERR_SYNOD_ABORTED', true, undefined]);
  assert.is(await store.deleteMany('abc').catch(({ code }) => code), 'ERR_SYNOD_CONFIG');
});

test('proposeMany applies the commands of a shard in order', async () => {
  const replies = await cluster.proposeMany([1, 2, 3].map((by) => ['sum', kv.increment('sum', by)] as const));
  assert.equal(
    replies.map((reply) => kv.decodeReply(reply).number),
    [1, 3, 6],
  );
});

test('calls that share a signal share one listener, which is removed when they have settled', async () => {
  const { signal } = new AbortController();
  const store = kv(cluster, { prefix: 'signal/' });
  const calls = Array.from({ length: 100 }, (_, n) => store.put(`${n}`, 'x', { signal }));
  assert.is(getEventListeners(signal, 'abort').length, 1);
  await Promise.all(calls);
  assert.is(getEventListeners(signal, 'abort').length, 0);
});

test('an unknown option or a negative timeout sends nothing, and a decoding error names its key', async () => {
  const store = kv(cluster, { prefix: 'bad/' });
  const codeOf = (call: Promise<unknown>): Promise<unknown> => call.catch(({ code }) => code);
  const entries = [['bad/a', kv.put('bad/a', '')]] as const;
  assert.is(await codeOf(cluster.proposeMany(entries, { ttlMs: 4 } as never)), 'ERR_SYNOD_CONFIG');
  assert.is(await codeOf(cluster.proposeMany(entries, { timeout: -1 })), 'ERR_SYNOD_TIMEOUT');
  assert.is(await codeOf(store.put('a', '', { timeout: -1 })), 'ERR_SYNOD_TIMEOUT');
  assert.is(await store.get('a'), undefined);
  assert.is(await codeOf(store.get('a', { timeout: -1 })), 'ERR_SYNOD_TIMEOUT');
  await store.put('text', '{');
  assert.match((await failureOf(kv(cluster, { prefix: 'bad/', codec: json }).getMany(['text']))).message, "'text'");
});

test('every kind of write is in its lane before the next command is, so writes to one key keep their order', async () => {
  const store = kv(cluster, { prefix: '{order}' });
  await using held = await lock(cluster, '{order}lock');
  await using lease = await store.lease({ ttlMs: 3_600_000 });
  const { signal } = new AbortController();
  const expiresAt = Date.now() + 3_600_000;
  const kinds: object[] = [
    { held },
    { lease },
    { expiresAt },
    { ttlMs: 3_600_000 },
    { if: 'present' as const },
    { signal },
    {},
  ];
  // The first calls learn the shard's version.
  for (const options of kinds) await store.put('é', '', options);
  const before = cluster.inFlight;
  const calls = kinds.map((options, n) => store.put('é', `${n}`, options));
  const next = store.delete('other');
  assert.is(cluster.inFlight - before, kinds.length + 1);
  await next;
  const revisions = (await Promise.all(calls)) as number[];
  assert.equal(
    revisions,
    [...revisions].sort((a, b) => a - b),
  );
  assert.is((await store.get('é'))?.value, `${kinds.length - 1}`);
});

test('collected puts keep their place before raw commands and close, and fit a small payloadBytesMax', async () => {
  const small = await openTestCluster({ replicas: 1, shards: 1, payloadBytesMax: 1024 });
  const store = kv(small);
  await store.put('k', 'first');
  const puts = (count: number) => Array.from({ length: count }, (_, n) => store.put('k', `${n}`.repeat(20)));
  const revisionOf = async (reply: Promise<Uint8Array> | undefined) =>
    kv.decodeReply((await reply) as Uint8Array).revision;
  const before = small.inFlight;
  const calls = [
    ...puts(100),
    revisionOf(small.propose('k', kv.put('k', 'proposed'))),
    ...puts(5),
    revisionOf(small.tryPropose('k', kv.put('k', 'tried'))),
    ...puts(5),
  ];
  assert.ok(small.inFlight - before < 30);
  const closed = small.close();
  const late = store.put('k', 'late').catch(({ code }) => code);
  const revisions = await Promise.all(calls);
  assert.equal(
    revisions,
    revisions.map((_, n) => revisions[0] + n),
  );
  assert.is(await late, 'ERR_SYNOD_CLOSED');
  await closed;
});

test('while calls are traced, each put has its own trace', async () => {
  const store = kv(cluster, { prefix: '{traced}' });
  await store.put('k', '');
  const operations: string[] = [];
  const onStart = (trace: unknown) => operations.push((trace as { operation: string }).operation);
  subscribe('tracing:synod:propose:start', onStart);
  await store.putMany(['a', 'b', 'c', 'd'].map((key) => [key, '']));
  unsubscribe('tracing:synod:propose:start', onStart);
  assert.equal(operations, ['put', 'put', 'put', 'put']);
});

test('a batch of several parts passes a timeout of 0 on, because it means no limit to a client', async () => {
  const timeouts = new Set<unknown>();
  const sender: Pick<Sender, 'sendCommand'> = {
    sendCommand(_key, command, receiver, context, options) {
      timeouts.add(options?.timeout);
      queueMicrotask(() => receiver.reply(context, command, 0, 0));
    },
  };
  const entries = Array.from({ length: BATCH_WINDOW + 1 }, () => ['k', new Uint8Array()] as const);
  assert.is((await proposeMany(sender, entries, { timeout: 0 })).length, entries.length);
  assert.equal([...timeouts], [0]);
});

test('a generator may reuse its buffer and its pair', async () => {
  const sender: Pick<Sender, 'sendCommand'> = {
    sendCommand: (key, command, receiver, context) => receiver.reply(context, Buffer.from(key + command[0]), 0, 2),
  };
  function* entries() {
    const pair: [string, Buffer] = ['', Buffer.alloc(1)];
    for (const key of 'abc') {
      pair[0] = key;
      pair[1][0]++;
      yield pair;
    }
  }
  const replies = await proposeMany(sender, entries());
  assert.equal(
    replies.map((reply) => Buffer.from(reply).toString()),
    ['a1', 'b2', 'c3'],
  );
});

test.run();
