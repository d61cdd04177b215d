/** The queue of the queries of a handle's subscriptions. */
import { rejects } from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { refusedForOverload } from '../../../src/api/overload.ts';
import { QueryRuns, RUNS_IN_FLIGHT_MAX } from '../../../src/machine-calls/query-runs.ts';

const test = suite('machine-calls/query-runs');
const OPEN = new AbortController().signal;

function open(isRemote = false) {
  const runs = new QueryRuns<unknown>({ host: {} as never, isRemote });
  const sent: { id: string; isConfirmed: boolean; resolve(answer: unknown): void; reject(error: Error): void }[] = [];
  const ask = (id: string, signal = OPEN) =>
    runs.ask(
      (isConfirmed) => new Promise((resolve, reject) => sent.push({ id, isConfirmed, resolve, reject })),
      signal,
    );
  const fill = (count = RUNS_IN_FLIGHT_MAX) => Array.from({ length: count }, (_, i) => ask(`${i}`));
  return { sent, ask, fill };
}

/** The queue sends in the turn after an answer has arrived. */
const settle = () => turn().then(() => turn());

test('runs beyond the window wait in order, and a failed one is not repeated', async () => {
  const { sent, ask, fill } = open();
  const [first] = fill();
  for (const id of ['x', 'y', 'z']) void ask(id);
  await settle();
  assert.is(sent.length, RUNS_IN_FLIGHT_MAX);
  sent[0].reject(new Error('failed'));
  sent[1].resolve(1);
  await rejects(first, /failed/);
  await settle();
  assert.equal(
    sent.slice(RUNS_IN_FLIGHT_MAX).map(({ id }) => id),
    ['x', 'y'],
  );
});

test('a run that overload refuses keeps its turn while others are answered, and while it has a caller', async () => {
  const { sent, ask } = open(true);
  const stop = new AbortController();
  const refuse = (...at: number[]) => at.map((i) => sent[i].reject(refusedForOverload('shard 0')));
  const sentSince = (from: number) => sent.slice(from).map(({ id }) => id);
  const [, unlucky, hopeless, left] = [ask('a'), ask('unlucky'), ask('hopeless'), ask('left', stop.signal)];
  await settle();
  stop.abort();
  const refused = rejects(left, { overloaded: true });
  sent[0].resolve(1);
  refuse(1, 2, 3);
  void ask('a');
  await settle();
  assert.equal(sentSince(4), ['unlucky', 'hopeless']);
  sent[4].resolve(2);
  refuse(5);
  await settle();
  assert.equal([await unlucky, sentSince(6)], [2, ['hopeless']]);
  const failed = rejects(hopeless, { overloaded: true });
  refuse(6);
  await settle();
  assert.equal(sentSince(7), ['a']);
  await Promise.all([failed, refused]);
});

test('a remote client has no window here', async () => {
  const { sent, fill } = open(true);
  fill(1000);
  await settle();
  assert.is(sent.length, 1000);
});

test('a run is dropped if its caller leaves before its turn', async () => {
  const { sent, ask } = open();
  const stop = new AbortController();
  const [left, kept] = [ask('left', stop.signal), ask('kept')];
  stop.abort();
  await rejects(left, { code: 'ERR_SYNOD_ABORTED' });
  await settle();
  for (const { id, resolve } of sent) resolve(id);
  assert.equal([sent.length, await kept], [1, 'kept']);
});

test('only the answer to a linearizable run that was sent after the caller came confirms a run', async () => {
  const { sent, ask, fill } = open();
  const [first] = fill();
  for (const id of ['after a failure', 'early', 'early too']) void ask(id);
  await settle();
  sent[0].reject(new Error('failed'));
  await rejects(first);
  await settle();
  void ask('late');
  sent[1].resolve(1);
  await settle();
  // This run was confirmed, so its answer may be older than the call of 'late'.
  sent[RUNS_IN_FLIGHT_MAX + 1].resolve(1);
  sent[2].resolve(1);
  await settle();
  assert.equal(
    sent.slice(RUNS_IN_FLIGHT_MAX).map(({ id, isConfirmed }) => `${id} ${isConfirmed}`),
    ['after a failure false', 'early true', 'early too true', 'late false'],
  );
});

test.run();
