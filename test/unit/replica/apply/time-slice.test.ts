/** A worker gives way to its other work within a slot, and nothing sees a slot that is half applied. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SLICE_MS, TimeSlice } from '../../../../src/replica/apply/time-slice.ts';
import type { BuiltWorker } from '../../../../src/replica/worker/build.ts';
import { ControlHandler } from '../../../../src/replica/worker/control-handler.ts';
import type { ControlMessage, WorkerMessage } from '../../../../src/replica/worker/protocol.ts';
import { CostlyWorker, call } from '../../../support/costly-worker.ts';

const test = suite('replica/apply/time-slice');
const range = (length: number): number[] => Array.from({ length }, (_, i) => i);

test('an iteration runs commands and queries for two slices at most, however many shards and lanes are busy', async () => {
  using worker = new CostlyWorker(8);
  const calls: Promise<Uint8Array>[] = [];
  const callers = [];
  for (const shard of range(8))
    for (const isReads of [false, true, true, true]) callers.push(await worker.caller({ shard, isReads }));
  for (const caller of callers) calls.push(...range(40).map((id) => caller.propose(call(id, 3))));
  assert.ok((await worker.settle(calls)).every((outcome) => typeof outcome === 'number'));
  assert.ok(worker.longestMs <= 2 * (SLICE_MS + 3), `an iteration took ${worker.longestMs} ms`);
  for (const { applied, queried } of worker.machines) assert.equal([applied, queried.length], [range(40), 120]);
});

test('a costly command after cheap ones ends the slice within a few commands', async () => {
  using worker = new CostlyWorker();
  const caller = await worker.caller();
  await worker.settle(range(200).map((id) => caller.propose(call(id, id < 100 ? 0 : 20))));
  assert.ok(worker.longestMs <= 80, `an iteration took ${worker.longestMs} ms`);
});

for (const isReads of [false, true])
  test(`long ${isReads ? 'queries' : 'commands'} run one at a time, although cheap ones precede them`, async () => {
    using worker = new CostlyWorker();
    const caller = await worker.caller({ isReads });
    await worker.settle([caller.propose(call(0, 0))]);
    for (const cheap of [0, 100]) {
      await worker.settle(range(cheap + 8).map((id) => caller.propose(call(id, id < cheap ? 0 : 150))));
      assert.is(worker.longestMs, 150);
    }
  });

test('busy shards take turns, and so do the lanes of queries', async () => {
  using worker = new CostlyWorker(2);
  const callers = [await worker.caller(), await worker.caller({ shard: 1 })];
  const readers = [await worker.caller({ isReads: true }), await worker.caller({ isReads: true })];
  for (const [busy, other] of [callers, readers]) {
    const burst = range(200).map((id) => busy.propose(call(id, 5)));
    await worker.turn();
    const beganMs = worker.clockMs[0];
    await worker.settle([other.propose(call(0, 0))]);
    assert.ok(worker.clockMs[0] - beganMs <= 6 * SLICE_MS);
    await worker.settle(burst);
  }
});

test('replies, reads, inspections and the published figures wait for the end of a paused slot', async () => {
  using worker = new CostlyWorker();
  const [writer, reader] = [await worker.caller(), await worker.caller({ isReads: true })];
  const { applier } = worker.host.groups[0].driver;
  const before = [applier.digest, applier.commands];
  let replies = 0;
  const commands = range(100).map((id) => writer.propose(call(id, 1)).finally(() => replies++));
  await worker.until(() => applier.phase === 'paused');
  const read = reader.propose(call(0, 0));
  const posted: WorkerMessage[] = [];
  const waiting: ControlMessage[] = [{ kind: 'inspect', requestId: 1, groupId: 0, query: call(0, 0) }];
  const built = { host: worker.host } as unknown as BuiltWorker;
  new ControlHandler(
    built,
    undefined as never,
    (message) => posted.push(message),
    () => waiting.shift(),
  ).handleAll();
  await worker.until(() => worker.machines[0].applied.length >= 80);
  assert.equal([replies, posted, worker.machines[0].queried], [0, [], []]);
  assert.equal([applier.digest, applier.commands], before);
  assert.throws(() => applier.image(), /in the middle of a slot/);
  assert.equal(await worker.settle([read, ...commands]), [100, ...range(100).map((id) => id + 1)]);
  assert.equal(
    posted.map((message) => message.kind === 'inspected' && message.reply[0]),
    [100],
  );
});

test('a slot is answered before the next one begins', async () => {
  using worker = new CostlyWorker();
  const writer = await worker.caller();
  const first = range(25).map((id) => writer.propose(call(id, 1)));
  await worker.until(() => worker.host.groups[0].driver.applier.phase === 'paused');
  const second = range(100).map((id) => writer.propose(call(id, 1)));
  await worker.settle(first);
  assert.is(worker.machines[0].applied.length, 25);
  await worker.settle(second);
});

test('a leader whose machine lags takes no further commands, which can therefore time out unsent', async () => {
  using worker = new CostlyWorker();
  const [busy, late] = [await worker.caller(), await worker.caller()];
  const burst = range(200).map((id) => busy.propose(call(id, 10)));
  await worker.until(() => worker.machines[0].applied.length > 50);
  const [refusal] = await worker.settle([late.propose(call(-1, 0), { timeout: 500 })]);
  assert.match((refusal as Error).message, /not sent, because shard 0 is overloaded.*machine/);
  await worker.settle([...burst, late.propose(call(-2, 0))]);
  assert.equal(worker.machines[0].applied, [...range(200), -2]);
});

test("at a lagging follower, a costly query delays its own group's reads, but not the cheap ones of another", () => {
  const slice = Object.assign(new TimeSlice({ ms: new Float64Array(1), read() {} }), { isLagging: true, groups: 4 });
  const [costly, cheap] = [new Float64Array(1), new Float64Array(1)];
  const query = (turnMs: Float64Array, ms: number): boolean => {
    if (!slice.beginQueries(turnMs)) return false;
    slice.usedMs[0] += ms;
    slice.endQueries(turnMs);
    return true;
  };
  assert.equal([query(costly, 500), query(cheap, 0.125), query(cheap, 0.125)], [true, true, false]);
  slice.usedMs[0] += 10;
  assert.equal([query(costly, 1), query(cheap, 0.125)], [false, true]);
  slice.usedMs[0] = 20 * 500;
  assert.ok(query(costly, 1));
});

test.run();
