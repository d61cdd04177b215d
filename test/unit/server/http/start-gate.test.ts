/** The places of streams that read their first page, in virtual time. */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { StartGate } from '../../../../src/server/http/start-gate.ts';
import { VirtualTimers } from '../../../support/virtual-timers.ts';

const test = suite('server/http/start-gate');

test('a place passes on once: when its read ends, fails or has stalled', async () => {
  using time = new VirtualTimers();
  const gate = new StartGate(1);
  const reads: { resolve(value: unknown): void; reject(error: Error): void }[] = [];
  for (let i = 0; i < 5; i++)
    gate.run(() => new Promise((resolve, reject) => reads.push({ resolve, reject }))).catch(() => {});
  const steps: [act: () => unknown, started: number][] = [
    [() => {}, 1],
    [() => reads[0].resolve(0), 2],
    [() => reads[1].reject(new Error('failed')), 3],
    [() => time.pass(1000), 4],
    [() => reads[2].resolve(0), 4],
  ];
  for (const [act, started] of steps) {
    await act();
    await time.pass(0);
    assert.is(reads.length, started, String(act));
  }
});

test.run();
