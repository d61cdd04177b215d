/** A watch that starts while the shard count changes must neither miss nor reorder the writes of its handle. */
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { keysOfShards, shardOf } from '../../../src/api/routing.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { ShardSet } from '../../support/shard-set.ts';
import { until } from '../../support/until.ts';

const test = suite('store/watch-start');
const NEW = { shards: 5, byTag: true };
const KEY = keysOfShards(NEW)[4];

/** A handle whose writes apply at once, and whose reads wait in `reads` until `answerAll`. */
function make() {
  let set = new ShardSet(2);
  let isAnswering = false;
  const reads: (() => void)[] = [];
  const host = {
    routing: set.routing,
    propose: async (key: string, command: Uint8Array) => set.of(key).call('apply', command),
    async read(key: string, query: Uint8Array) {
      await (isAnswering ? turn() : new Promise<void>((answer) => reads.push(answer)));
      return set.of(key).call('query', query);
    },
  };
  const reshard = (): void => {
    set = set.reshard(NEW.shards);
    host.routing = set.routing;
    KvCalls.reroute(host, set.routing);
  };
  const answerAll = (): void => {
    isAnswering = true;
    for (const answer of reads) answer();
  };
  return { host, store: kv(host), reads, reshard, answerAll };
}

test('the writes before and after the handle learns the new count are delivered in call order', async () => {
  const { store, reads, reshard, answerAll } = make();
  const changes = store.watch({ key: KEY });
  const first = store.put(KEY, 'first');
  await until(() => reads.length === 1);
  reshard();
  const second = store.put(KEY, 'second');
  answerAll();
  await Promise.all([first, second]);
  await store.delete(KEY);
  const values: string[] = [];
  for await (const change of changes) {
    if (change.type === 'delete') break;
    values.push(change.value);
  }
  assert.equal(values, ['first', 'second']);
});

test('a watch ends if one shard has let a write pass before the change', async () => {
  const { host, store, reads, reshard, answerAll } = make();
  await using changes = store.watch('');
  const written = store.put(KEY, 'first');
  await until(() => reads.length === 2);
  reads[shardOf(KEY, host.routing)]();
  await written;
  reshard();
  answerAll();
  assert.is(await codeOf(changes[Symbol.asyncIterator]().next()), 'ERR_SYNOD_REVISION_GONE');
});

test('a held transaction or raw command is refused if its keys are apart after the change', async () => {
  const { host, store, reads, reshard, answerAll } = make();
  const other = [...'abcdefghij'].find(
    (key) => shardOf(key, host.routing) === shardOf(KEY, host.routing) && shardOf(key, NEW) !== 4,
  ) as string;
  await using _changes = store.watch({ key: KEY });
  const code = codeOf(store.atomic().put(KEY, '1').put(other, '2').commit());
  const raw = codeOf(KvCalls.of(host).propose(KEY, kv.put(other, '3')));
  await until(() => reads.length === 1);
  reshard();
  answerAll();
  assert.equal([await code, await raw, await store.count('')], ['ERR_SYNOD_CROSS_SHARD', 'ERR_SYNOD_CROSS_SHARD', 0]);
});

test('writes with different routing keys keep their order in a new shard', async () => {
  const { store, reads, reshard, answerAll } = make();
  await using _changes = store.watch('');
  await until(() => reads.length === 2);
  reshard();
  const keys = Array.from({ length: 50 }, (_, n) => `key-${n}`).filter((key) => shardOf(key, NEW) === 4);
  const written = Promise.all([...keys, ...keys].map((key) => store.put(key, '')));
  answerAll();
  const revisions = await written;
  assert.equal(
    revisions,
    revisions.map((_, i) => revisions[0] + i),
  );
});

test.run();
