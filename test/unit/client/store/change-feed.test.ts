/** Tests the polls for a shard's changes, which watches at the same position share. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BEGIN, ChangeFeeds, readCursor, writeCursor } from '../../../../src/client/store/change-feed.ts';
import { kv } from '../../../../src/client/store/open.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const PLACE = { after: 0, skip: 0 };

const test = suite('client/store/change-feed');

test('listeners at the same position share one query', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const feeds = ChangeFeeds.of(host);
  const waiting = Array.from({ length: 1000 }, () => feeds.next('a', PLACE, {}));
  await kv(host).put('a', 'x');
  const answers = await Promise.all(waiting.map(({ answer }) => answer));
  assert.ok(answers.every((answer) => answer === answers[0] && answer.revision === 1));
  assert.ok(cluster.queries < 100);
});

test('a poll survives an outage, and ends when its last listener leaves', async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  await kv(host).count('');
  const one = ChangeFeeds.of(host).next('a', PLACE, {});
  host.isCut = true;
  await kv(cluster.process()).put('a', 'x');
  host.isCut = false;
  assert.is((await one.answer).revision, 1);
  const listener = {};
  const question = ChangeFeeds.of(host).next('a', { after: 1, skip: 0 }, listener);
  let isOver = false;
  question.answer.catch(() => (isOver = true));
  question.leave(listener);
  question.leave(listener);
  await until(() => isOver);
});

test('a listener that joins as the last one leaves still gets an answer', async () => {
  for (let turns = 0; turns < 40; turns++) {
    const cluster = new KvCluster();
    const host = cluster.process();
    await kv(host).count('');
    const feeds = ChangeFeeds.of(host);
    const read = host.read.bind(host);
    const second = new Promise<number>((resolve) => {
      host.read = async (...call) => {
        const reply = await read(...call);
        host.read = read;
        first.leave(listener);
        const join = async (): Promise<number> => {
          for (let turn = 0; turn < turns; turn++) await undefined;
          return (await feeds.next('a', PLACE, {}).answer).revision;
        };
        resolve(join());
        return reply;
      };
    });
    const listener = {};
    const first = feeds.next('a', PLACE, listener);
    await until(() => host.read === read);
    await kv(cluster.process()).put('a', 'x');
    assert.is(await second, 1);
  }
});

const PLACES = new Map([
  [0, { after: 120, skip: 0 }],
  [3, { after: 2 ** 40, skip: 2 }],
]);

test('a cursor round-trips its positions', () => {
  assert.is(writeCursor(PLACES), `0:120.0,3:${2 ** 40}.2`);
  assert.equal(readCursor(writeCursor(PLACES), [0, 3]), PLACES);
  assert.is(readCursor(BEGIN, [0, 3]), undefined);
});

test('a malformed cursor, or one for other shards, is rejected', () => {
  for (const cursor of ['', '0:1.0', '0:1.0,2:1.0', '0:1.0,3:x.0', '0:1.0,3:1.0,4:1.0', '120'])
    assert.throws(() => readCursor(cursor, [0, 3]), /Invalid cursor/, cursor);
});

test.run();
