import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SaturationMonitor } from '../../../../src/coordinator/workers/saturation-monitor.ts';
import {
  DOORBELL_ASLEEP,
  DOORBELL_AWAKE,
  WORKER_DOORBELL_WORD,
  WORKER_READY_WORD,
  WORKER_WORDS,
} from '../../../../src/rings/layout.ts';

const test = suite('coordinator/workers/saturation-monitor');

/** Returns the advice of a minute in which the worker is asleep in every `sleepsEvery`th sample. */
function advice({ sleepsEvery = 20, used = 1.5, free = 2.5, shards = 4, logs = 1, hosted = [0], ready = 1 }): string {
  const block = new SharedArrayBuffer(4 * WORKER_WORDS);
  const words = new Int32Array(block);
  const topology = { logs, workers: 1, nodeIds: [1, 2, 3], hosted };
  const monitor = new SaturationMonitor(shards, topology, [block], () => ({ used, free }));
  words[WORKER_READY_WORD] = ready;
  return Array.from({ length: 60 }, (_, second) => {
    words[WORKER_DOORBELL_WORD] = second % sleepsEvery === 0 ? DOORBELL_ASLEEP : DOORBELL_AWAKE;
    return monitor.sample();
  }).join('');
}

test('a saturated worker beside a free core is reported with the settings to change', () => {
  assert.match(advice({}), /2 of the cores were free.*raise workers above 1\. .* reshard: 'rolling'/);
  assert.match(advice({ logs: 2 }), 'raise workers above 1. ');
  assert.match(advice({ shards: 1 }), 'raise shards and workers above 1');
});

test('nothing is reported if the worker sleeps, starts or waits for the disk, or if a replica would lack a core', () => {
  for (const change of [{ sleepsEvery: 4 }, { ready: 0 }, { used: 0.3 }, { free: 0.8 }, { hosted: [0, 1, 2] }])
    assert.is(advice(change), '', JSON.stringify(change));
});

test.run();
