/** Tests how the handle's default timeout limits updates and transactions. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { SynodError } from '../../../src/base/errors.ts';
import { kv } from '../../../src/store/open.ts';
import { TurnQueue } from '../../../src/store/turn-queue.ts';
import type { Store } from '../../../src/store/types.ts';
import { KV_OK } from '../../../src/wire/kv/single-key.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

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

const test = suite('store/attempts');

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

/** Runs `work` with a clock that it can advance. */
async function withClock(work: (advance: (ms: number) => void) => Promise<void>): Promise<void> {
  const { now } = performance;
  let aheadMs = 0;
  performance.now = () => now.call(performance) + aheadMs;
  try {
    await work((ms) => {
      aheadMs += ms;
    });
  } finally {
    performance.now = now;
  }
}

/** Returns a store each of whose successful commands takes a twentieth of the default timeout. */
function distantStore(advance: (ms: number) => void): Store {
  const host = Object.assign(new KvCluster().process(), { timeoutMs: TIMEOUT_MS });
  const propose = host.propose.bind(host);
  host.propose = async (...call) => {
    const reply = await propose(...call);
    if (reply[0] === KV_OK) advance(TIMEOUT_MS / 20);
    return reply;
  };
  return kv(host);
}

/** The value is too large to be a condition, so updates too take a round trip each. */
function add(kind: string, store: Store, options?: { timeout: number }, inside?: () => unknown): Promise<unknown> {
  const change = (text = '0'): string => {
    inside?.();
    return `${Number(text) + 1}`.padEnd(kind === 'update' ? 66_000 : 0);
  };
  if (kind === 'update') return store.update('n', change, options);
  return store.transaction(async (tx) => tx.put('n', change((await tx.get('n'))?.value)), options);
}

/** Makes 45 calls at once, and resolves with their errors. */
async function errorsOfQueue(kind: string, store: Store, options?: { timeout: number }): Promise<SynodError[]> {
  const errors: SynodError[] = [];
  await Promise.all(Array.from({ length: 45 }, () => add(kind, store, options).catch((error) => errors.push(error))));
  return errors;
}

for (const kind of ['update', 'transaction']) {
  test(`a queue of ${kind} calls that keeps moving outlasts the default timeout`, () =>
    withClock(async (advance) => {
      const store = distantStore(advance);
      assert.equal(await errorsOfQueue(kind, store), []);
      assert.is(Number((await store.get('n'))?.value), 45);
    }));

  test(`an explicit timeout of a queued ${kind} is absolute, and its error names the queue`, () =>
    withClock(async (advance) => {
      const errors = await errorsOfQueue(kind, distantStore(advance), { timeout: TIMEOUT_MS });
      assert.ok(errors.length >= 20, `${errors.length} calls failed`);
      for (const { code, message } of errors) {
        assert.is(code, 'ERR_SYNOD_TIMEOUT');
        assert.match(message, /queue of \d\d calls.*raise it/);
        // On a busy host, a function may overrun its turn and cause further conflicts.
        assert.not.match(message, /after [01] conflicts/);
      }
    }));

  test(`a starving ${kind} ends although the other calls of its queue succeed`, () =>
    withClock(async (advance) => {
      const store = distantStore(advance);
      let [served, isOver] = [0, false];
      const others = Array.from({ length: 3 }, async () => {
        for (; !isOver && served < 300; served++) await add(kind, store).catch(() => {});
      });
      const code = await codeOf(add(kind, store, undefined, () => void store.put('n', `${-served}`)));
      isOver = true;
      await Promise.all(others);
      assert.equal([code, served > 3, served < 300], ['ERR_SYNOD_TIMEOUT', true, true]);
    }));
}

test('a waiting call stays in the queue if its deadline has moved when its timer fires', async () => {
  const [queue, first] = [new TurnQueue(), {}];
  await queue.enter(first, { limits: { deadline: 0 } });
  const moving = { limits: { deadline: 0 } };
  const admitted = codeOf(queue.enter(moving, moving));
  moving.limits.deadline = Number.POSITIVE_INFINITY;
  assert.is(await codeOf(queue.enter({}, { limits: { deadline: 0 } })), 'ERR_SYNOD_TIMEOUT');
  queue.leave(first);
  assert.is(await admitted, 'none');
});

test.run();
