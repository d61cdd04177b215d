/** A real process with one hold of each kind is killed, or stopped until its holds have expired in real time. */

import { fork } from 'node:child_process';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { barrier, election, lock, queue } from '../../../src/client/recipes/index.ts';
import { kv } from '../../../src/index.ts';
import { recipeStore } from '../../../src/store/recipes/namespace.ts';
import { openTestCluster } from '../../../src/testing/index.ts';
import { openEndpoint } from '../../support/http-endpoint.ts';
import { until } from '../../support/until.ts';

const TTL_MS = 8000;
/** The successors' holds must not expire, however slow the machine is. */
const LONG = { ttlMs: 600_000 };

const test = suite('integration: holders');

async function play(fault: 'SIGKILL' | 'SIGSTOP'): Promise<void> {
  await using cluster = await openTestCluster({ timeoutMs: 60_000 });
  const listen = { host: '127.0.0.1', port: 0 };
  const endpoint = await openEndpoint({
    target: cluster,
    listen,
    payloadBytesMax: 1 << 16,
    timeoutMs: 60_000,
  });
  const [store, jobs, parties] = [kv(cluster), queue(cluster, 'jobs'), recipeStore(cluster, 'barrier', 'start').store];
  await jobs.add('report');
  const child = fork(new URL('./holder-child.js', import.meta.url), [endpoint.url, `${TTL_MS}`]);
  const told: unknown[][] = [];
  child.on('message', (message: unknown[]) => told.push(message));
  try {
    await until(async () => told.length === 1 && (await parties.count('')) > 0);
    child.kill(fault);
    const locks = await Promise.all([
      lock(cluster, 'lock', LONG),
      lock(cluster, 'shared', LONG),
      election(cluster, 'election', LONG).campaign('parent'),
    ]);
    await until(async () => (await store.get('alive')) === undefined && (await parties.count('')) === 0);
    await store.put('alive', 'parent');
    const working = new AbortController();
    const tokens = locks.map(({ token }) => token);
    let finish = (): void => {};
    const work = ({ token }: { token: number }): Promise<void> => {
      tokens.push(token);
      working.abort();
      return new Promise((resolve) => (finish = resolve));
    };
    const worked = jobs.process(work, { ...LONG, signal: working.signal });
    await until(() => working.signal.aborted);
    for (const [i, token] of tokens.entries()) assert.ok(token > (told[0][i] as number));
    const meet = () => barrier(cluster, 'start', { parties: 2, ...LONG });
    if (fault === 'SIGSTOP') {
      child.kill('SIGCONT');
      await Promise.all([meet(), until(() => told.length === 2)]);
      assert.equal(told[1], ['ERR_SYNOD_LOST', 'ERR_SYNOD_LOST', 'ERR_SYNOD_LOST']);
    } else await Promise.all([meet(), meet()]);
    for (const held of locks) assert.ok(await store.put(held.name, 'in time', { held, if: 'absent' }));
    assert.is((await store.get('alive'))?.value, 'parent');
    assert.is((await election(cluster, 'election').leader())?.value, 'parent');
    assert.equal(await jobs.status(), { waiting: 0, taken: 1, failed: 0 });
    finish();
    await worked;
    assert.equal(await jobs.status(), { waiting: 0, taken: 0, failed: 0 });
  } finally {
    child.kill('SIGKILL');
    await endpoint.close(10);
  }
}

test('other processes take over after a holder is killed or paused, and its late writes are rejected', async () => {
  // Both scenarios mostly wait, so they run concurrently.
  await Promise.all([play('SIGKILL'), play('SIGSTOP')]);
});

test.run();
