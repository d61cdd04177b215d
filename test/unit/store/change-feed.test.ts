/** Tests the polls for a shard's changes, which all watches of a handle share. */

import { once } from 'node:events';
import { setImmediate as turn } from 'node:timers/promises';
import * as fc from 'fast-check';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { isPersistent } from '../../../src/api/calls.ts';
import type { ReadOptions } from '../../../src/api/options.ts';
import { feedOf, nextRevision } from '../../../src/store/change-feed.ts';
import { textKeys } from '../../../src/store/keyspace.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { indexedRange } from '../../../src/store/range-index.ts';
import { KV_NOT_FOUND, KV_OK } from '../../../src/wire/kv/single-key.ts';
import { effort } from '../../support/effort.ts';
import { KvCluster } from '../../support/kv-cluster.ts';
import { until } from '../../support/until.ts';

const rangesOf = (key: string) => textKeys('').ranges({ key }).map(indexedRange);

const test = suite('store/change-feed');

test('listeners at the same position share one query', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const waiting = Array.from({ length: 1000 }, () => nextRevision(host, 'a', 0));
  await kv(host).put('a', 'x');
  const answers = await Promise.all(waiting.map(({ answer }) => answer));
  assert.ok(answers.every((answer) => answer.revision === 1));
  assert.ok(cluster.queries < 100);
});

test('a poll survives an outage, and ends when its last listener leaves', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  await kv(host).count('');
  const one = nextRevision(host, 'a', 0);
  host.isCut = true;
  await kv(cluster.process()).put('a', 'x');
  host.isCut = false;
  assert.is((await one.answer).revision, 1);
  const poll = nextRevision(host, 'a', 1);
  await until(() => host.travelling > 0);
  poll.leave();
  poll.leave();
  await until(() => host.travelling === 0);
  const { queries } = cluster;
  for (let i = 0; i < 50; i++) await kv(cluster.process()).put('a', 'x');
  assert.is(cluster.queries, queries);
});

test('a listener that joins as the last one leaves still gets an answer', async () => {
  for (let turns = 0; turns < 40; turns++) {
    const cluster = new KvCluster();
    const host = cluster.process();
    await kv(host).count('');
    const read = host.read.bind(host);
    const second = new Promise<number>((resolve) => {
      host.read = async (...call) => {
        const reply = await read(...call);
        host.read = read;
        first.leave();
        const join = async (): Promise<number> => {
          for (let turn = 0; turn < turns; turn++) await undefined;
          return (await nextRevision(host, 'a', 0).answer).revision;
        };
        resolve(join());
        return reply;
      };
    });
    const first = nextRevision(host, 'a', 0);
    await until(() => host.read === read);
    await kv(cluster.process()).put('a', 'x');
    assert.is(await second, 1);
  }
});

test('a write costs one query and wakes only its own watch, however many others there are', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const store = kv(host);
  await store.put('other', '0');
  const woken: number[] = [];
  const polls = Array.from({ length: 2000 }, (_, i) =>
    feedOf(host, 'a').poll({ after: 1, skip: 0 }, { ranges: rangesOf(`user/${i}`), onPage: () => woken.push(i) }),
  );
  const { queries } = cluster;
  for (const key of ['other', 'user/7x', 'user/7']) await store.put(key, '1');
  await until(() => woken.length > 0);
  assert.equal([woken, polls[8].position], [[7], { after: 4, skip: 0 }]);
  assert.ok(cluster.queries - queries < 100);
  for (const poll of polls) poll.leave();
});

test('watches that start anywhere and read at any pace each get exactly their changes, in order', async () => {
  const key = fc.constantFrom(...'abcdefghijklmnopqrst');
  const watch = fc.record({ keys: fc.tuple(key, key), from: fc.nat(30), startAt: fc.nat(30), turns: fc.nat(3) });
  const commands = fc.array(fc.uniqueArray(key, { minLength: 1, maxLength: 4 }), { minLength: 31, maxLength: 40 });
  const property = fc.property(commands, fc.array(watch, { maxLength: 40 }), async (writes, watches) => {
    const store = kv(new KvCluster().process());
    // The values are large enough for the history to take several pages.
    const value = 'x'.repeat(5000);
    const follow = async ({ keys, from, startAt, turns }: (typeof watches)[number]): Promise<void> => {
      const [low, high] = [...keys].sort();
      const after = Math.min(from, startAt);
      const expected = writes.flatMap((names, i) =>
        names.filter((name) => i >= after && name >= low && name <= high).map((name) => `${i + 1} ${name}`),
      );
      if (expected.length === 0) return;
      const seen: string[] = [];
      for await (const change of store.watch({ from: low, to: `${high}!` }, { after })) {
        if (seen.push(`${change.revision} ${change.key}`) === expected.length) break;
        for (let i = 0; i < turns; i++) await turn();
      }
      assert.equal(seen, expected);
    };
    const following: Promise<void>[] = [];
    for (const [i, names] of writes.entries()) {
      following.push(...watches.filter(({ startAt }) => startAt === i).map(follow));
      await names.reduce((command, name) => command.put(name, value), store.atomic()).commit();
    }
    await Promise.all(following);
  });
  await fc.assert(property, { seed: 38, numRuns: effort(12, 200), endOnFailure: true });
});

test('lost history and a foreign position end only the polls that they concern', async () => {
  const host = new KvCluster().process();
  const store = kv(host);
  for (let n = 0; n < 90; n++) await store.put('large', 'x'.repeat(60_000));
  const statusFrom = (after: number) =>
    new Promise((resolve) =>
      feedOf(host, 'a').poll({ after, skip: 0 }, { ranges: rangesOf('a'), onPage: (page) => resolve(page?.status) }),
    );
  const [gone, alsoGone, behind, current, foreign] = [1, 2, 85, 90, 1000].map(statusFrom);
  assert.equal(await Promise.all([gone, alsoGone, foreign]), [KV_NOT_FOUND, KV_NOT_FOUND, KV_NOT_FOUND]);
  await store.put('a', 'x');
  assert.equal(await Promise.all([behind, current]), [KV_OK, KV_OK]);
});

test('a remote poll behind the head gets its change although a lagging node has answered its query', async () => {
  const [current, lagging] = [new KvCluster(), new KvCluster()];
  for (const cluster of [current, current, lagging]) await kv(cluster.process()).put('a', 'x');
  const waits: number[] = [];
  let node = current;
  const host = Object.assign(current.process(), {
    read: async (key: string, query: Uint8Array, options?: ReadOptions) =>
      (options?.consistency === 'stale' ? node : current).query(key, query),
    async moved(_shard: number, after: number, signal: AbortSignal) {
      waits.push(after);
      node = current;
      if (after >= 2) await once(signal, 'abort');
    },
  });
  const revisions: unknown[] = [];
  const poll = (after: number) =>
    feedOf(host, 'a').poll(
      { after, skip: 0 },
      { ranges: rangesOf('a'), onPage: (page) => revisions.push(page?.revision) },
    );
  const atHead = poll(2);
  await until(() => waits.length === 1);
  node = lagging;
  poll(1);
  await until(() => waits.length > 1 && waits.at(-1) === 2);
  atHead.leave();
  assert.equal(revisions, [2]);
});

test("a subscription's first query keeps its turn, and a watch's does not queue behind the subscriptions", async () => {
  const host = new KvCluster().process();
  await kv(host).count('');
  const calls = KvCalls.of(host);
  const send = calls.sendQuery.bind(calls);
  const persistence: boolean[] = [];
  calls.sendQuery = (route, query, receiver, context, options) => {
    persistence.push(isPersistent(options));
    send(route, query, receiver, context, options);
  };
  await feedOf(host, 'a', 'tags').currentRevision(() => false);
  await feedOf(host, 'a').currentRevision(() => false);
  assert.equal(persistence, [true, false]);
});

test.run();
