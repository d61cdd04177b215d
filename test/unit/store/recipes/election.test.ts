/** Tests the election recipe: there is one leader at a time, others can observe it, and it is replaced when it dies. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { election, type Leader } from '../../../../src/store/recipes/election.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

const test = suite('store/recipes/election');

test("leader() returns the leader's value, and the next candidate leads when the leader is cut off", async () => {
  const cluster = new KvCluster();
  const host = cluster.process();
  const first = await election(host, 'boss', { ttlMs: 1500 }).campaign('http://one');
  const next = election(cluster.process(), 'boss').campaign('http://two');
  const others = election(cluster.process(), 'boss');
  assert.equal(await others.leader(), { value: 'http://one', token: first.token });
  host.isCut = true;
  const second = await next;
  assert.equal(await others.leader(), { value: 'http://two', token: second.token });
  assert.ok(second.token > first.token);
  await until(() => first.signal.aborted);
  await second.release();
  assert.is(await others.leader(), undefined);
});

test('a value that JSON would change is refused', async () => {
  const boss = election(new KvCluster().process(), 'boss');
  const error = await boss.campaign({ since: new Date(0) } as never).catch((thrown) => thrown);
  assert.is(error.code, 'ERR_SYNOD_VALUE');
  assert.is(await boss.leader(), undefined);
});

test('watch() yields the current leader and each change, but not waiting candidates', async () => {
  const cluster = new KvCluster();
  const seen: (Leader | undefined)[] = [];
  const controller = new AbortController();
  const watching = (async () => {
    const { signal } = controller;
    for await (const leader of election(cluster.process(), 'boss').watch({ signal })) seen.push(leader);
  })();
  await until(() => seen.length === 1);
  const first = await election(cluster.process(), 'boss').campaign('one');
  await until(() => seen.length === 2);
  await first.release();
  await until(() => seen.length === 3);
  await (await election(cluster.process(), 'boss').campaign('two')).release();
  await until(() => seen.at(-1) === undefined && seen.length === 5);
  controller.abort();
  await watching;
  assert.equal(
    seen.map((leader) => leader?.value),
    [undefined, 'one', undefined, 'two', undefined],
  );
});

test.run();
