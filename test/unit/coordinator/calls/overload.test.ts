/** What callers get from a shard that has more calls than it can answer. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { URGENT } from '../../../../src/api/calls.ts';
import type { CallOptions } from '../../../../src/api/options.ts';
import type { SynodError } from '../../../../src/base/errors.ts';
import { Prng } from '../../../../src/base/prng.ts';
import type { Proposals } from '../../../../src/coordinator/calls/proposals.ts';
import { OverloadReport } from '../../../../src/coordinator/overload-report.ts';
import { BOTTLENECK_DISK, BOTTLENECK_MACHINE } from '../../../../src/rings/layout.ts';
import { CostlyWorker, call } from '../../../support/costly-worker.ts';

const test = suite('calls under overload');
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);
const codeOf = (outcome: unknown): string => (typeof outcome === 'number' ? 'ok' : (outcome as { code: string }).code);

/** Lets the worker learn that a call takes 5 ms, so that the capacity is 200 calls per second. */
async function warmUp(worker: CostlyWorker, caller: Proposals): Promise<void> {
  for (const _ of range(100)) await worker.settle([caller.propose(call(-1, 5))]);
  worker.machines[0].applied.length = worker.machines[0].queried.length = 0;
}

for (const isReads of [false, true])
  for (const times of [2, 10])
    test(`${isReads ? 'queries' : 'commands'} at ${times} times the capacity are served at the capacity, and the rest is refused unsent`, async () => {
      using worker = new CostlyWorker();
      const caller = await worker.caller({ isReads, timeoutMs: 1000 });
      const report = new OverloadReport((text) => warnings.push(text));
      const warnings: string[] = [];
      caller.onRefused = (count, bottleneck) => report.note(0, count, bottleneck);
      await warmUp(worker, caller);
      const [beganMs, calls] = [worker.clockMs[0], [] as Promise<Uint8Array>[]];
      await worker.until(() => {
        while (calls.length < ((worker.clockMs[0] - beganMs) * times) / 5) {
          calls.push(caller.propose(call(calls.length, 5)));
          calls.at(-1)?.catch(() => {});
        }
        return worker.clockMs[0] > beganMs + 5000;
      });
      const outcomes = await worker.settle(calls);
      const answered = range(calls.length).filter((id) => typeof outcomes[id] === 'number');
      assert.equal(worker.machines[0][isReads ? 'queried' : 'applied'], answered);
      assert.ok(answered.length >= 0.9 * 1000, `${answered.length} calls were answered`);
      for (const outcome of outcomes.filter((each) => typeof each !== 'number')) {
        assert.is(outcome.code, 'ERR_SYNOD_TIMEOUT');
        assert.is((outcome as SynodError).overloaded, true);
        assert.match(outcome.message, 'not sent, because shard 0 is overloaded');
      }
      assert.is(report.refusedCalls(0), calls.length - answered.length);
      assert.is(warnings.length, 1);
      assert.match(warnings[0], /^Shard 0 is overloaded.*saturated by the machine/);
    });

for (const times of [2, 10])
  test(`128 shards of one worker are served at its capacity under ${times} times as many commands`, async () => {
    using worker = new CostlyWorker(128);
    const callers: Proposals[] = [];
    for (const shard of range(128)) callers.push(await worker.caller({ shard, timeoutMs: 2000 }));
    await worker.settle(callers.map((caller) => caller.propose(call(-1, 0))));
    const [beganMs, calls, prng] = [worker.clockMs[0], [] as Promise<Uint8Array>[], new Prng(1)];
    await worker.until(() => {
      while (calls.length < ((worker.clockMs[0] - beganMs) * times) / 5) {
        calls.push(prng.pick(callers).propose(call(calls.length, 5)));
        calls.at(-1)?.catch(() => {});
      }
      return worker.clockMs[0] > beganMs + 8000;
    });
    const codes = (await worker.settle(calls)).map(codeOf);
    const count = (code: string) => codes.filter((each) => each === code).length;
    assert.ok(count('ok') >= 0.85 * 1600, `${count('ok')} calls were answered`);
    assert.ok(
      count('ERR_SYNOD_OUTCOME_UNKNOWN') < 0.05 * calls.length,
      `${count('ERR_SYNOD_OUTCOME_UNKNOWN')} unknown`,
    );
  });

test('cheap calls are all answered beside a caller that sends one long command after another', async () => {
  using worker = new CostlyWorker(2);
  const [cheap, costly] = [await worker.caller({ timeoutMs: 2000 }), await worker.caller({ shard: 1 })];
  const [beganMs, calls] = [worker.clockMs[0], [] as Promise<Uint8Array>[]];
  await worker.until(() => {
    if (costly.pending === 0) void costly.propose(call(-1, 300));
    while (calls.length < (worker.clockMs[0] - beganMs) / 2) {
      calls.push(cheap.propose(call(calls.length, 0.05)));
      calls.at(-1)?.catch(() => {});
    }
    return worker.clockMs[0] > beganMs + 8000;
  });
  assert.equal(new Set((await worker.settle(calls)).map(codeOf)), new Set(['ok']));
});

test('a burst that fits its timeout completes in order, and another caller waits only for a window', async () => {
  using worker = new CostlyWorker();
  const [caller, other] = [await worker.caller({ timeoutMs: 11_000 }), await worker.caller()];
  await warmUp(worker, caller);
  const burst = range(2000).map((id) => caller.propose(call(id, 5)));
  while (worker.machines[0].applied.length < 1900) {
    const beganMs = worker.clockMs[0];
    await worker.settle([other.propose(call(-1, 0))]);
    assert.ok(worker.clockMs[0] - beganMs < 500, `the other caller waited ${worker.clockMs[0] - beganMs} ms`);
  }
  assert.equal(new Set((await worker.settle(burst)).map(codeOf)), new Set(['ok']));
  assert.equal(
    worker.machines[0].applied.filter((id) => id >= 0),
    range(2000),
  );
});

test('a caller that comes late to a busy shard gets a fair share of it', async () => {
  using worker = new CostlyWorker();
  const callers = [await worker.caller(), await worker.caller()];
  const { applied } = worker.machines[0];
  for (const caller of callers) await warmUp(worker, caller);
  for (const [id, caller] of callers.entries()) {
    for (const _ of range(9000)) void caller.propose(call(id, 5));
    await worker.until(() => applied.length > 1000 + 7000 * id);
  }
  const late = applied.slice(-2000).filter((id) => id === 1).length;
  assert.ok(late > 800 && late < 1200, `the late caller got ${late} of 2000`);
});

test('a lane that gets a new route, as after a failover, keeps the cost of its calls', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller({ timeoutMs: 1000 });
  await warmUp(worker, caller);
  caller.lane.route(caller.lane.routedTo, caller.lane.routedSerial);
  const outcomes = await worker.settle(range(500).map((id) => caller.propose(call(id, 5))));
  assert.equal(new Set(outcomes.map(codeOf)), new Set(['ok', 'ERR_SYNOD_TIMEOUT']));
});

test('a first burst of 200 cheap commands shares one slot, and a large one needs no wait queue', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller({ timeoutMs: 10_000, queueMax: 0 });
  const { driver } = worker.host.groups[0];
  const before = driver.appliedWatermark;
  await worker.settle(range(200).map((id) => caller.propose(call(id, 0))));
  assert.is(driver.appliedWatermark, before + 1);
  const outcomes = await worker.settle(range(16_000).map((id) => caller.propose(call(id, 0))));
  assert.equal(new Set(outcomes.map(codeOf)), new Set(['ok']));
  assert.ok(driver.appliedWatermark - before < 20);
});

test('an urgent command overtakes the waiting ones, which keep their order and do not count against waitersMax', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller({ queueMax: 0 });
  await warmUp(worker, caller);
  const urgent = (id: number) => caller.propose(call(id, 0), { [URGENT]: true } as CallOptions);
  const calls = [...range(500).map((id) => caller.propose(call(id, 5))), urgent(-1)];
  calls.push(caller.propose(call(500, 5)));
  await worker.until(() => worker.machines[0].applied.length > 200);
  calls.push(urgent(-2));
  assert.equal(new Set((await worker.settle(calls)).map(codeOf)), new Set(['ok']));
  const { applied } = worker.machines[0];
  assert.ok(applied.indexOf(-1) < 50 && applied.indexOf(-2) < 300);
  assert.equal(
    applied.filter((id) => id >= 0),
    range(501),
  );
});

test('a call that is aborted while it waits has no effect, nor has one whose caller is gone', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller();
  await warmUp(worker, caller);
  const abort = new AbortController();
  const calls = range(500).map((id) => caller.propose(call(id, 5), id === 400 ? { signal: abort.signal } : {}));
  const errors: unknown[] = [];
  caller.send(call(500, 5), { reply() {}, fail: (_, error) => errors.push(error), isGone: () => true }, undefined);
  const outcomes = worker.settle(calls);
  abort.abort();
  assert.is(codeOf((await outcomes)[400]), 'ERR_SYNOD_ABORTED');
  await worker.until(() => caller.pending === 0);
  assert.equal(errors.map(codeOf), ['ERR_SYNOD_ABORTED']);
  assert.equal(worker.machines[0].applied, range(500).toSpliced(400, 1));
});

test('calls whose signals time out while they wait count as refused', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller();
  let refused = 0;
  caller.onRefused = (count) => void (refused += count);
  await warmUp(worker, caller);
  const [timed, cancelled] = [new AbortController(), new AbortController()];
  const signals: Record<number, AbortSignal> = { 400: timed.signal, 401: timed.signal, 402: cancelled.signal };
  const settled = worker.settle(range(500).map((id) => caller.propose(call(id, 5), { signal: signals[id] })));
  await worker.until(() => worker.machines[0].applied.length > 50);
  timed.abort(new DOMException('The operation timed out.', 'TimeoutError'));
  cancelled.abort();
  const errors = (await settled).slice(400, 403) as Error[];
  assert.equal(new Set(errors.map(codeOf)), new Set(['ERR_SYNOD_ABORTED']));
  assert.match(errors[0].message, /not sent, because shard 0 is overloaded/);
  assert.is(errors[2].message, 'The call was aborted and had no effect.');
  assert.is(refused, 2);
});

test('a timeout during an outage names its cause, and does not count as overload', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller({ timeoutMs: 100 });
  caller.timeoutCause = () => 'No leader.';
  caller.onRefused = () => assert.unreachable();
  caller.lane.unroute();
  for (const outcome of await worker.settle(range(1000).map((id) => caller.propose(call(id, 0)))))
    assert.match((outcome as Error).message, /had no effect\. No leader\.$/);
});

test('a first burst gets all its replies, although they exceed what its session stores many times', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller();
  const outcomes = await worker.settle(range(90).map((id) => caller.propose(call(id, 0, 1_000_000))));
  assert.equal(
    outcomes,
    range(90).map((id) => id + 1),
  );
});

test('the warning is repeated only after a while, whichever shard refuses', () => {
  using worker = new CostlyWorker();
  const warnings: string[] = [];
  const report = new OverloadReport((text) => warnings.push(text));
  report.note(1, 2, BOTTLENECK_MACHINE);
  report.note(2, 3, BOTTLENECK_MACHINE);
  worker.clockMs[0] += 30_000;
  report.note(2, 4, BOTTLENECK_DISK);
  assert.equal(
    [0, 1, 2].map((shard) => report.refusedCalls(shard)),
    [0, 2, 7],
  );
  assert.equal(
    warnings.map((text) => /^Shard (\d).*(machine|disk)/.exec(text)?.slice(1)),
    [
      ['1', 'machine'],
      ['2', 'disk'],
    ],
  );
});

test.run();
