/** Equal subscriptions of a handle share their queries, but each gets only answers that are fresh for it. */
import { rejects } from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { QuerySubscription } from '../../../src/machine-calls/subscription.ts';
import { kv } from '../../../src/store/open.ts';
import { isFollowQuery } from '../../../src/wire/subscription-protocol.ts';
import { TYPED_OK, typedProtocol } from '../../../src/wire/typed-protocol.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

const test = suite('machine-calls/subscription');
const protocol = typedProtocol({ state: 'store' });

/** The test answers the machine's queries, in the order in which they are sent. */
function open() {
  const host = new KvCluster().process();
  const sent: { resolve(reply: Uint8Array): void; reject(error: Error): void }[] = [];
  const read = host.read.bind(host);
  host.read = (key, query, options) =>
    isFollowQuery(query) ? new Promise((resolve, reject) => sent.push({ resolve, reject })) : read(key, query, options);
  const encode = async () => ({ protocol, payload: protocol.encodeQuery('k', null) });
  const query = async (number: number) => {
    while (sent.length <= number) await turn();
    return sent[number];
  };
  return {
    sent,
    query,
    subscribe: () => new QuerySubscription(host, 'k', encode, undefined),
    change: () => kv(host).put('{k}value', ''),
    answer: async (number: number, value: unknown) =>
      (await query(number)).resolve(Buffer.from(String.fromCharCode(TYPED_OK) + JSON.stringify(value))),
  };
}

const valuesOf = async (steps: Promise<IteratorResult<unknown>>[]) =>
  (await Promise.all(steps)).map(({ value }) => value);

test('equal subscriptions share one query per change, and each gets a value of its own', async () => {
  const { sent, subscribe, change, answer } = open();
  const all = [subscribe(), subscribe(), subscribe()];
  for (const number of [0, 1, 2]) {
    const values = valuesOf(all.map((one) => one.next()));
    if (number > 0) await change();
    await answer(number, [number]);
    assert.equal(await values, [[number], [number], [number]]);
    assert.is(new Set(await values).size, 3);
  }
  assert.is(sent.length, 3);
});

test('a subscription gets neither the answer nor the error of a query that was sent before it asked', async () => {
  const { query, subscribe, answer } = open();
  const first = subscribe().next();
  await query(0);
  const second = rejects(subscribe().next(), /failed/);
  await turn();
  await answer(0, 'old');
  const { reject } = await query(1);
  const third = subscribe().next();
  await turn();
  reject(new Error('failed'));
  await answer(2, 'new');
  await second;
  assert.equal(await valuesOf([first, third]), ['old', 'new']);
});

test('a slow subscription gets a fresh answer while an equal one waits, which the end of others does not disturb', async () => {
  const { subscribe, change, answer } = open();
  const [fast, slow, leaving] = [subscribe(), subscribe(), subscribe()];
  await Promise.all([fast.next(), slow.next(), leaving.next(), answer(0, 0)]);
  await Promise.all([fast.next(), leaving.next(), change(), answer(1, 1)]);
  const waiting = [fast.next(), leaving.next()];
  await turn();
  await leaving.return();
  assert.is((await Promise.all([slow.next(), answer(2, 1)]))[0].value, 1);
  await Promise.all([change(), answer(3, 2)]);
  assert.equal(await valuesOf(waiting), [2, undefined]);
});

test('a subscription goes on after the only one that waited has ended during its query', async () => {
  const { query, subscribe, change, answer } = open();
  const [idle, leaving] = [subscribe(), subscribe()];
  await Promise.all([idle.next(), leaving.next(), answer(0, 0)]);
  const ended = leaving.next();
  await Promise.all([change(), query(1)]);
  await leaving.return();
  const next = idle.next();
  await answer(1, 'abandoned');
  await answer(2, 2);
  assert.equal(await valuesOf([ended, next]), [undefined, 2]);
});

test('calls of next that are pending together get consecutive answers, and an error ends the later ones', async () => {
  const { query, subscribe, change, answer } = open();
  const answers = subscribe();
  const [first, second, third, fourth] = [answers.next(), answers.next(), answers.next(), answers.next()];
  const failed = rejects(third, /failed/);
  await Promise.all([answer(0, 0), first]);
  await Promise.all([change(), answer(1, 1), second]);
  await change();
  (await query(2)).reject(new Error('failed'));
  await failed;
  assert.equal(await valuesOf([first, second]), [0, 1]);
  assert.ok((await fourth).done && (await answers.next()).done);
});

test.run();
