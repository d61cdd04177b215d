/** One long poll serves all waiting watches, and a failed poll wakes them after a pause. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { WatchPoller } from '../../../src/client/watch-poller.ts';
import { until } from '../../support/until.ts';

interface Asked {
  after: string;
  signal: AbortSignal;
  answer(news: Record<string, number>): void;
  fail(error: Error): void;
}

function listen() {
  const asked: Asked[] = [];
  const news = new WatchPoller(
    (after, signal) =>
      new Promise((answer, fail) => {
        asked.push({ after, signal, answer, fail });
        signal.addEventListener('abort', () => fail(new Error('aborted')), { once: true });
      }),
  );
  return { asked, news };
}

const forever = new AbortController().signal;
const last = (asked: Asked[]): Asked => asked.at(-1) as Asked;

const test = suite('client/watch-poller');

test('one long poll covers all watched shards', async () => {
  const { asked, news } = listen();
  const told: string[] = [];
  const wait = (shard: number, after: number) => news.wait(shard, after, forever).then(() => told.push(`${shard}`));
  const both = [wait(1, 120), wait(3, 33)];
  await until(() => asked.length === 2);
  assert.ok(asked[0]?.signal.aborted);
  assert.is(last(asked).after, '1:120,3:33');
  last(asked).answer({ 1: 121 });
  await both[0];
  assert.equal(told, ['1']);
  await until(() => asked.length === 3);
  assert.is(last(asked).after, '1:121,3:33', 'whoever fetches now waits again in a moment');
  const again = wait(1, 121);
  assert.is(asked.length, 3);
  last(asked).answer({ 1: 122, 3: 34 });
  await Promise.all([again, both[1]]);
  assert.equal(told.length, 3);
  await news.wait(1, 100, forever);
});

test('a second feed of a shard restarts the poll if its position is earlier', async () => {
  const { asked, news } = listen();
  const controller = new AbortController();
  for (const after of [7, 8, 5]) void news.wait(0, after, controller.signal);
  await until(() => asked.length === 2);
  assert.is(asked.map(({ after }) => after).join(), '0:7,0:5');
  controller.abort();
});

test('no poll stays open when no watch is waiting', async () => {
  const { asked, news } = listen();
  const controller = new AbortController();
  const waiting = news.wait(0, 5, controller.signal);
  controller.abort();
  await waiting;
  assert.ok(last(asked).signal.aborted);
  await news.wait(0, 5, controller.signal);
  assert.is(asked.length, 1);
});

test('after a failed poll, all watches are woken to query their shards', async () => {
  const { asked, news } = listen();
  const waiting = news.wait(0, 5, forever);
  last(asked).fail(new Error('404'));
  await waiting;
  assert.is(asked.length, 1);
});

test('a revision from a cluster that was since recreated wakes a watch only once', async () => {
  const { asked, news } = listen();
  const first = news.wait(0, 5, forever);
  last(asked).answer({ 0: 900 });
  await first;
  await news.wait(0, 1, forever);
  const controller = new AbortController();
  const third = news.wait(0, 1, controller.signal);
  await until(() => last(asked).after === '0:1');
  controller.abort();
  await third;
});

test.run();
