import { channel, tracingChannel } from 'node:diagnostics_channel';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { BYTES_RECEIVER, forward, newPromise, takeResolve } from '../../../src/api/calls.ts';
import { type Callee, type CallTrace, CallTracer } from '../../../src/wire/tracing.ts';

const REPLY = new Uint8Array(1);
const calling = (shard: number, answer: () => Promise<Uint8Array> = () => Promise.resolve(REPLY)): Callee => ({
  shard,
  send: (_bytes, receiver, context) => forward(answer(), receiver, context),
});

function send(tracer: CallTracer, operation: 'propose' | 'read', to: Callee, bytes: Uint8Array): Promise<Uint8Array> {
  const promise = newPromise<Uint8Array>();
  tracer.send(operation, to, bytes, BYTES_RECEIVER, takeResolve<Uint8Array>());
  return promise;
}

const test = suite('wire/tracing');

test("a subscriber receives each call's duration or error, without its key or value", async () => {
  const heard: string[] = [];
  const note =
    (event: string) =>
    (message: unknown): void => {
      const { operation, shard, durationMs, error, ...others } = message as CallTrace;
      assert.equal(others, { calls: 1 });
      heard.push(`${event} ${operation} ${shard} ${durationMs !== undefined} ${error?.message}`);
    };
  const subscribers = { start: note('start'), end: note('end'), asyncEnd: note('asyncEnd'), error: note('error') };
  const traced = tracingChannel('synod:propose');
  traced.subscribe(subscribers as never);
  const meter = new CallTracer();
  await send(meter, 'propose', calling(3), REPLY);
  await send(
    meter,
    'propose',
    calling(1, () => Promise.reject(new Error('no'))),
    REPLY,
  ).catch(() => {});
  traced.unsubscribe(subscribers as never);
  await send(meter, 'propose', calling(2), REPLY);
  assert.equal(heard, [
    'start propose 3 false undefined',
    'end propose 3 false undefined',
    'asyncEnd propose 3 true undefined',
    'start propose 1 false undefined',
    'end propose 1 false undefined',
    'error propose 1 true no',
    'asyncEnd propose 1 true no',
  ]);
});

test('one subscriber to any of the five channels is enough', async () => {
  let count = 0;
  const listener = () => {
    count += 1;
  };
  const ends = channel('tracing:synod:read:asyncEnd');
  ends.subscribe(listener);
  await send(new CallTracer(), 'read', calling(0), REPLY);
  ends.unsubscribe(listener);
  assert.is(count, 1);
});

test('above the rate limit only a sample is traced, and each trace says how many calls it represents', async () => {
  const traced: CallTrace[] = [];
  const ends = channel('tracing:synod:read:end');
  const listener = (message: unknown): void => void traced.push(message as CallTrace);
  ends.subscribe(listener);
  const meter = new CallTracer();
  const calls = 20_000;
  for (let call = 0; call < calls; call += 1) void send(meter, 'read', calling(0), REPLY);
  const burst = traced.length;
  assert.ok(burst >= 1000 && burst < calls, 'a burst is traced whole up to a bound');
  let later = 0;
  for (; traced.length === burst; later += 1) {
    await new Promise((resolve) => setImmediate(resolve));
    void send(meter, 'read', calling(0), REPLY);
  }
  ends.unsubscribe(listener);
  assert.is(
    traced.reduce((sum, trace) => sum + trace.calls, 0),
    calls + later,
  );
});

test('a sample of calls is timed, and reading the latencies resets them', async () => {
  const meter = new CallTracer();
  assert.equal(meter.latencies(), { p50: null, p99: null });
  await send(meter, 'read', calling(0), REPLY);
  assert.is.not(meter.latencies().p50, null, 'a lone call is');
  for (let call = 0; call < 200; call += 1) await send(meter, 'read', calling(0), REPLY);
  const { p50, p99 } = meter.latencies();
  assert.ok(p50 !== null && p99 !== null && p50 <= p99);
  assert.equal(meter.latencies(), { p50: null, p99: null });
});

test.run();
