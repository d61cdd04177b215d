/** Tests that a turn ends with its attempt. Log time stands still here, so a turn that is left behind never expires. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { json } from '../../../src/api/codecs/codecs.ts';
import { Attempts } from '../../../src/store/attempts.ts';
import { KeyTurn } from '../../../src/store/key-turn.ts';
import { KvCalls } from '../../../src/store/kv-calls.ts';
import { kv } from '../../../src/store/open.ts';
import { codeOf } from '../../support/code-of.ts';
import { KvCluster } from '../../support/kv-cluster.ts';

class FrozenCluster extends KvCluster {
  override get logTimeMs(): number {
    return 1;
  }
}

function twoHandles() {
  const cluster = new FrozenCluster();
  const hosts = [cluster.process(), cluster.process()];
  const [own, other] = hosts.map((host) => kv<number>(host, { codec: json, timeout: 20_000 }));
  return { host: hosts[0], own, other };
}

const add = (n = 0): number => n + 1;
const transact = (store: ReturnType<typeof twoHandles>['own'], inside?: () => unknown, options?: object) =>
  store.transaction(async (tx) => {
    tx.put('n', add((await tx.get('n'))?.value));
    await inside?.();
  }, options);

const test = suite('store/key-turn');

test('every update and transaction respects a turn from its first attempt, and plain writes ignore it', async () => {
  const { host, other } = twoHandles();
  const calls = KvCalls.of(host);
  const turn = new KeyTurn(calls, new Attempts(calls, undefined), ['n']);
  await turn.claim();
  const waiting = [other.update('n', add, { timeout: 50 }), transact(other, undefined, { timeout: 50 })];
  assert.equal(await Promise.all(waiting.map(codeOf)), ['ERR_SYNOD_TIMEOUT', 'ERR_SYNOD_TIMEOUT']);
  assert.is(await other.increment('n'), 1);
  await turn.end();
  assert.is((await other.update('n', add)).value, 2);
});

test('a turn is gone when its call succeeds or throws, so that the process may end', async () => {
  for (const isUpdate of [true, false])
    for (const throws of [true, false]) {
      const { host, own, other } = twoHandles();
      let runs = 0;
      const change = (n?: number): number => {
        if (++runs <= 3) void other.increment('n');
        else if (throws) throw new Error('sold out');
        return add(n);
      };
      assert.is(
        await codeOf(isUpdate ? own.update('n', change) : transact(own, change)),
        throws ? 'Error: sold out' : 'none',
      );
      host.isCut = true;
      assert.is((await other.update('n', add)).value, throws ? 4 : 5);
    }
});

test('a transaction that keeps losing to plain writes lets others in between its attempts', async () => {
  const { own, other } = twoHandles();
  let [runs, done] = [0, 0];
  await transact(own, async () => {
    if (++runs === 4) for (const call of [other.update('n', add), transact(own)]) void call.then(() => done++);
    if (done < 2) await other.increment('n');
  });
  assert.is(done, 2);
});

test('a long queue of slow transactions gets a turn before each of them has lost twice', async () => {
  const { own, other } = twoHandles();
  const { now } = performance;
  const count = 20;
  let [runs, isOver] = [0, false];
  // Each run seems to take 25 ms, and loses to an update unless it has the turn.
  const rivals: Promise<unknown>[] = [];
  const slow = async (): Promise<void> => {
    if (isOver) return;
    runs += 1;
    if (runs === 1 || runs > count) rivals.push(other.update('n', add));
    for (let i = 0; i < 3; i++) await other.get('n');
  };
  performance.now = () => now.call(performance) + 25 * Math.max(0, runs - count);
  try {
    const calls = Array.from({ length: count }, () => transact(own, slow));
    await Promise.race(calls);
    isOver = true;
    await Promise.all([...calls, ...rivals]);
  } finally {
    performance.now = now;
  }
  assert.ok(runs > count && runs < 2 * count, `the first commit followed ${runs} runs`);
});

test('calls inside a function that has the turn complete', async () => {
  const { own, other } = twoHandles();
  let runs = 0;
  await transact(own, async () => {
    if (++runs <= 3) await other.increment('n');
    else if (runs === 4) await Promise.all([own.update('n', add), transact(own), transact(other)]);
  });
  assert.is((await own.get('n'))?.value, 7);
});

test.run();
