/** Tests how the handle's default timeout limits updates and transactions. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { kv } from '../../../../src/client/store/open.ts';
import { codeOf } from '../../../support/code-of.ts';
import { KvCluster } from '../../../support/kv-cluster.ts';

const TIMEOUT_MS = 600_000;

/** Makes a call whose function takes `runMs` on a simulated clock, and loses its first `conflicts` attempts. */
async function outcomeOf(kind: string, runMs: number, conflicts: number): Promise<string> {
  const store = kv(Object.assign(new KvCluster().process(), { timeoutMs: TIMEOUT_MS }));
  const { now } = performance;
  let runs = 0;
  const change = (): string => {
    if (++runs <= conflicts) void store.increment('n');
    return '0';
  };
  performance.now = () => now.call(performance) + runs * runMs;
  try {
    if (kind === 'update') return await codeOf(store.update('n', change));
    return await codeOf(store.transaction(async (tx) => tx.put('n', await tx.get('n').then(change))));
  } finally {
    performance.now = now;
  }
}

const test = suite('client/store/attempts');

for (const kind of ['update', 'transaction']) {
  test(`the repetitions of ${kind} end at the default timeout`, async () => {
    assert.is(await outcomeOf(kind, TIMEOUT_MS / 10, 15), 'ERR_SYNOD_TIMEOUT');
  });

  test(`a function of ${kind} that is slower than the default timeout succeeds, also after conflicts`, async () => {
    for (const conflicts of [0, 1, 4]) assert.is(await outcomeOf(kind, 2 * TIMEOUT_MS, conflicts), 'none');
  });
}

test('the updates that wait behind an unanswered write end at the default timeout, without being sent', async () => {
  const host = Object.assign(new KvCluster().process(), { timeoutMs: 20 });
  const store = kv(host);
  const change = (): string => {
    host.isCut = true;
    return 'x'.repeat(80_000);
  };
  const { signal } = new AbortController();
  await store.put('k', '');
  let first: Promise<unknown> | undefined;
  await new Promise<void>((resolve) => {
    first = store.update(
      'k',
      () => {
        resolve();
        return change();
      },
      { timeout: TIMEOUT_MS },
    );
  });
  const waiting = Promise.all(
    [undefined, { signal }, undefined].map((options) => codeOf(store.update('k', change, options))),
  );
  assert.equal(await waiting, Array(3).fill('ERR_SYNOD_TIMEOUT'));
  assert.is(host.travelling, 1);
  host.isCut = false;
  await first;
});

test.run();
