/**
 * Tests each recipe with a process that is killed, paused beyond its time to live, or cut off. The other processes must
 * continue, and a process that returns must do no damage.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../../src/store/open.ts';
import { barrier } from '../../../../src/store/recipes/barrier.ts';
import { election } from '../../../../src/store/recipes/election.ts';
import { liveConfig } from '../../../../src/store/recipes/live-config.ts';
import { lock } from '../../../../src/store/recipes/lock.ts';
import { recipeStore } from '../../../../src/store/recipes/namespace.ts';
import { queue } from '../../../../src/store/recipes/queue.ts';
import { rateLimiter } from '../../../../src/store/recipes/rate-limiter.ts';
import type { Lock } from '../../../../src/store/types.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster, type KvProcess } from '../../../support/kv-cluster.ts';
import { until } from '../../../support/until.ts';

/** No test runs this long, so holds expire only when log time is advanced. */
const TTL_MS = 600_000;

interface Scenario {
  cluster: KvCluster;
  /** The process that suffers the fault. */
  host: KvProcess;
  other: KvProcess;
  /** Injects the fault, and advances log time until the holds of that process have expired. */
  injectFault(ttlMs?: number): void;
  /** Ends the fault. Returns false if the process was killed. */
  comesBack(): boolean;
}

const test = suite('recipes: faults');

function each(recipe: string, play: (scenario: Scenario) => Promise<void>): void {
  for (const fault of ['killed', 'paused', 'cut off'])
    test(`${recipe} recovers when a process is ${fault}`, async () => {
      const cluster = new KvCluster();
      const [host, other] = [cluster.process(), cluster.process()];
      const injectFault = (ttlMs = TTL_MS): void => {
        host.isCut = fault !== 'paused';
        cluster.advance(ttlMs);
      };
      const comesBack = (): boolean => {
        host.isCut = fault === 'killed';
        return !host.isCut;
      };
      await play({ cluster, host, other, injectFault, comesBack });
      // Calls that are still in flight must be able to finish.
      host.isCut = false;
    });
}

/** Asserts that the former holder can neither write nor release the new holder's lock. */
async function isRefused(host: KvProcess, former: Lock, present: Lock): Promise<void> {
  assert.ok(present.token > former.token);
  assert.is(await codeOf(kv(host).put('job', 'late', { held: former })), 'ERR_SYNOD_LOST');
  await former.release();
  assert.ok(await kv(host).put('job', 'in time', { held: present }));
}

each('lock', async ({ host, other, injectFault, comesBack }) => {
  const first = await lock(host, 'job', { ttlMs: TTL_MS });
  injectFault();
  const second = await lock(other, 'job');
  if (comesBack()) await isRefused(host, first, second);
  await second.release();
});

each('reader-writer lock', async ({ host, other, injectFault, comesBack }) => {
  const reader = await lock(host, 'job', { ttlMs: TTL_MS, mode: 'shared' });
  injectFault();
  const writer = await lock(other, 'job');
  if (comesBack()) await isRefused(host, reader, writer);
  await writer.release();
});

each('election', async ({ host, other, injectFault, comesBack }) => {
  const first = await election(host, 'job', { ttlMs: TTL_MS }).campaign('first');
  injectFault();
  const second = await election(other, 'job').campaign('second');
  if (comesBack()) await isRefused(host, first, second);
  assert.equal(await election(other, 'job').leader(), { value: 'second', token: second.token });
  await second.release();
});

each('queue', async ({ host, other, injectFault, comesBack }) => {
  const controller = new AbortController();
  const { signal } = controller;
  await queue<string>(other, 'jobs').add('report');
  const tokens: number[] = [];
  let finish = (): void => {};
  const slowly = (token: number): Promise<void> => {
    tokens.push(token);
    return new Promise((resolve) => (finish = resolve));
  };
  const first = queue(host, 'jobs').process(({ token }) => slowly(token), { signal, ttlMs: TTL_MS });
  await until(() => tokens.length === 1);
  injectFault();
  const second = queue(other, 'jobs').process(async ({ token }) => void tokens.push(token), { signal });
  await until(async () => (await queue(other, 'jobs').status()).waiting === 0 && tokens.length === 2);
  assert.ok((tokens[1] as number) > (tokens[0] as number));
  controller.abort();
  await second;
  if (comesBack()) {
    finish();
    await first;
  }
  assert.equal(await queue(other, 'jobs').status(), { waiting: 0, taken: 0, failed: 0 });
  assert.is(tokens.length, 2);
});

each('rate limiter', async ({ host, other, injectFault, comesBack }) => {
  const take = (process: KvProcess) =>
    rateLimiter(process, 'api', { limit: 1, perMs: 10 * TTL_MS }).take('ann', 1, { timeout: 1 });
  assert.ok((await take(host)).ok);
  injectFault();
  assert.not((await take(other)).ok, 'what it took stays taken');
  if (comesBack()) assert.not((await take(host)).ok);
  else assert.is(await codeOf(take(host)), 'ERR_SYNOD_TIMEOUT');
});

each('barrier', async ({ cluster, host, other, injectFault, comesBack }) => {
  const ttlMs = 300;
  let passed = 0;
  const wait = (process: KvProcess) => barrier(process, 'start', { parties: 2, ttlMs }).then(() => (passed += 1));
  const first = wait(host);
  await until(async () => (await recipeStore(other, 'barrier', 'start').store.count('')) === 1);
  injectFault(ttlMs);
  const second = wait(other);
  const before = cluster.queries;
  if (host.isCut) await until(() => cluster.queries > before + 20);
  if (host.isCut) assert.is(passed, 0);
  // A process that returns waits again. A killed one is replaced by a new process.
  await Promise.all([second, comesBack() ? first : wait(cluster.process())]);
});

each('live configuration', async ({ host, other, injectFault, comesBack }) => {
  const defaults = { max: 1, min: 0 };
  await using one = await liveConfig(host, 'checkout', { defaults });
  await using two = await liveConfig(other, 'checkout', { defaults });
  await one.update((now) => ({ ...now, min: 5 }));
  injectFault();
  await two.update((now) => ({ ...now, max: 7 }));
  assert.equal(two.value, { max: 7, min: 5 });
  if (!comesBack()) return;
  await one.update((now) => ({ ...now, min: now.min + 1 }));
  assert.equal(one.value, { max: 7, min: 6 });
});

test.run();
