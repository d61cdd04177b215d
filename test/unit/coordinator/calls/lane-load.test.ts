/** A call is refused early, or told of overload, only on present evidence. Time is virtual. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import type { CallOptions } from '../../../../src/api/options.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { LaneLoad } from '../../../../src/coordinator/calls/lane-load.ts';
import type { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { CostlyWorker, call } from '../../../support/costly-worker.ts';
import { VirtualSignals } from '../../../support/virtual-signals.ts';

const test = suite('coordinator/calls/lane-load');
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const nameOf = (outcome: unknown): string => {
  const { code = 'ok', overloaded } = outcome as SynodError;
  return code.replace('ERR_SYNOD_', overloaded ? 'overloaded ' : '');
};
const kindsOf = (outcomes: unknown[]): string[] => [...new Set(outcomes.map(nameOf))].sort();
const burst = (caller: Proposals, count: number, ms: number, options?: CallOptions) =>
  range(count).map((id) => caller.propose(call(id, ms), options));

async function pass(worker: CostlyWorker, ms: number): Promise<void> {
  const end = worker.clockMs[0] + ms;
  await worker.until(() => worker.clockMs[0] >= end);
}

/** Returns a caller whose lane has measured calls of `ms` under load. */
async function warmCaller(worker: CostlyWorker, ms: number, isReads = false): Promise<Proposals> {
  const caller = await worker.caller({ isReads });
  for (const _ of range(8)) await worker.settle(burst(caller, 16, ms));
  return caller;
}

/** Offers calls of 20 ms at twice the capacity for 12 s. Returns the outcomes of the last 600, of which 300 fit. */
async function offer(
  worker: CostlyWorker,
  caller: Proposals,
  optionsOf: (signals: VirtualSignals, id: number) => CallOptions,
) {
  const [beganMs, signals, calls] = [worker.clockMs[0], new VirtualSignals(), [] as Promise<Uint8Array>[]];
  await worker.until(() => {
    signals.fire();
    while (calls.length < Math.min(1200, (worker.clockMs[0] - beganMs) / 10)) {
      calls.push(caller.propose(call(calls.length, 20), optionsOf(signals, calls.length)));
      calls.at(-1)?.catch(() => {});
    }
    return calls.length === 1200 && caller.pending === 0;
  });
  return (await worker.settle(calls)).slice(600);
}

for (const pauseMs of [0, 2000])
  test(`cheap calls with a short timeout are all answered ${pauseMs} ms after an overload`, async () => {
    using worker = new CostlyWorker();
    const caller = await warmCaller(worker, 100);
    assert.ok(kindsOf(await worker.settle(burst(caller, 60, 100, { timeout: 2000 }))).includes('overloaded TIMEOUT'));
    await pass(worker, pauseMs);
    assert.equal(kindsOf(await worker.settle(burst(caller, 200, 0, { timeout: 100 }))), ['ok']);
  });

test('a deadline that was missed before the lane fell empty does not make the next congestion shed', () => {
  using worker = new CostlyWorker();
  const load = new LaneLoad(new Int32Array(1024));
  const congest = (): boolean => {
    worker.clockMs[0] += 1;
    load.observe(1, true);
    return load.isShedding;
  };
  congest();
  load.onMissed();
  assert.is(congest(), true);
  load.onEmpty();
  assert.equal([congest(), load.isLoaded], [false, true]);
});

test('a burst that needs nine tenths of its timeout completes whole, also after one that did not fit', async () => {
  using worker = new CostlyWorker();
  const caller = await warmCaller(worker, 5);
  assert.equal(kindsOf(await worker.settle(burst(caller, 300, 5, { timeout: 1000 }))), ['ok', 'overloaded TIMEOUT']);
  assert.equal(kindsOf(await worker.settle(burst(caller, 180, 5, { timeout: 1000 }))), ['ok']);
});

test('a burst that fits its timeout completes whole, although one of its calls has a timeout that does not', async () => {
  using worker = new CostlyWorker();
  const caller = await warmCaller(worker, 5);
  const calls = range(185).map((id) => caller.propose(call(id, 5), { timeout: id === 170 ? 700 : 1000 }));
  const outcomes = await worker.settle(calls);
  assert.equal([kindsOf(outcomes.splice(170, 1)), kindsOf(outcomes)], [['overloaded TIMEOUT'], ['ok']]);
});

test('a burst that fits its timeout completes whole, although patient calls wait behind it', async () => {
  using worker = new CostlyWorker();
  const caller = await warmCaller(worker, 5);
  const calls = [...burst(caller, 185, 5, { timeout: 1000 }), ...burst(caller, 200, 5, { timeout: 60_000 })];
  assert.equal(kindsOf(await worker.settle(calls)), ['ok']);
});

test('a signal that times out behind a backlog causes no refusal while that shrinks', async () => {
  using worker = new CostlyWorker();
  const [caller, signals] = [await warmCaller(worker, 20), new VirtualSignals()];
  const [beganMs, calls] = [worker.clockMs[0], burst(caller, 60, 20)];
  const isHasty = (id: number) => id > 60 && id % 10 === 0;
  await worker.until(() => {
    signals.fire();
    while (calls.length < 60 + (worker.clockMs[0] - beganMs) / 30) {
      calls.push(caller.propose(call(0, 20), { signal: signals.timeout(isHasty(calls.length) ? 700 : 30_000) }));
      calls.at(-1)?.catch(() => {});
    }
    return calls.length > 200;
  });
  const outcomes = await worker.settle(calls);
  assert.equal(kindsOf(outcomes.filter((_, id) => !isHasty(id))), ['ok']);
  assert.ok(kindsOf(outcomes).includes('overloaded ABORTED'));
});

for (const isReads of [false, true])
  for (const ms of [500, 2000])
    test(`${isReads ? 'queries' : 'commands'} whose signals time out after ${ms} ms get most of the capacity`, async () => {
      using worker = new CostlyWorker();
      const outcomes = await offer(worker, await warmCaller(worker, 20, isReads), (signals) => ({
        signal: signals.timeout(ms),
      }));
      const served = outcomes.filter((each) => typeof each === 'number').length;
      assert.ok(served >= 240, `${served} of 300`);
      assert.equal(kindsOf(outcomes), ['ok', 'overloaded TIMEOUT']);
    });

test('a guessed deadline spares a call that has its own timeout or shares its signal', async () => {
  using worker = new CostlyWorker();
  const shutdown = new AbortController();
  const outcomes = await offer(worker, await warmCaller(worker, 20), (signals, id) => {
    if (id % 20 === 0) return { signal: shutdown.signal };
    return id % 10 === 0
      ? { signal: new AbortController().signal, timeout: 60_000 }
      : { signal: signals.timeout(1000) };
  });
  assert.equal(kindsOf(outcomes.filter((_, id) => id % 10 === 0)), ['ok']);
  assert.ok(kindsOf(outcomes).includes('overloaded TIMEOUT'));
});

test('a guessed deadline spares the calls that have outlived it, and those after the overload', async () => {
  using worker = new CostlyWorker();
  const [caller, signals] = [await warmCaller(worker, 20), new VirtualSignals()];
  const patient = () => range(200).map((id) => caller.propose(call(id, 20), { signal: new AbortController().signal }));
  const calls = patient();
  await pass(worker, 20);
  const hasty = caller.propose(call(-1, 20), { signal: signals.timeout(1000) }).catch(nameOf);
  await pass(worker, 1000);
  signals.fire();
  assert.is(await hasty, 'overloaded ABORTED');
  assert.equal(kindsOf(await worker.settle(calls)), ['ok']);
  const later = [...patient(), caller.propose(call(-1, 0), { timeout: 500 })];
  assert.equal(kindsOf((await worker.settle(later)).slice(0, -1)), ['ok']);
});

for (const isReads of [false, true])
  test(`a ${isReads ? 'query' : 'command'} that was sent and times out behind the calls of others is told of overload`, async () => {
    using worker = new CostlyWorker();
    const [busy, caller] = [await worker.caller(), await worker.caller({ isReads })];
    void burst(busy, 100, 20);
    await pass(worker, 100);
    assert.equal(kindsOf(await worker.settle(burst(caller, 1, 0, { timeout: 50 }))), [
      isReads ? 'overloaded TIMEOUT' : 'overloaded OUTCOME_UNKNOWN',
    ]);
  });

for (const when of ['after', 'during'])
  test(`a shard that stops ${when} an overload is not called overloaded`, async () => {
    using worker = new CostlyWorker();
    const caller = await warmCaller(worker, 20);
    caller.onRefused = () => assert.unreachable();
    if (when === 'during') {
      void burst(caller, 100, 20);
      await pass(worker, 500);
    }
    worker.host.doWork = () => 0;
    const errors = await worker.settle(burst(caller, 100, 0, { timeout: when === 'during' ? 3000 : 900 }));
    assert.equal(kindsOf(errors), ['TIMEOUT']);
    assert.match(
      (errors[99] as Error).message,
      /no effect\. The shard has made no progress for \d+ ms\. Check synod status/,
    );
  });

test('a full queue is called overload unless the shard stalls', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller({ queueMax: 0 });
  worker.host.doWork = () => 0;
  const large = new Uint8Array(1 << 16);
  while (caller.tryPropose(large) !== undefined);
  assert.is(await caller.propose(large).catch(nameOf), 'overloaded FULL');
  await pass(worker, 1000);
  assert.is(await caller.propose(large).catch(nameOf), 'FULL');
});

test.run();
