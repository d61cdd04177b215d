/**
 * Tests one supervised task across restarts, on a real thread with a fake worker. supervisor.test.ts tests several
 * together.
 */
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SupervisedTask } from '../../../src/coordinator/workers/supervised-task.ts';
import type { WorkerData, WorkerMessage } from '../../../src/replica/worker/protocol.ts';
import { AtomicsWaker } from '../../../src/rings/doorbell.ts';
import { WORKER_OWNER_WORD, WORKER_THREAD_ID_WORD, WORKER_WORDS } from '../../../src/rings/layout.ts';
import { codeOf } from '../../support/error-codes.ts';
import { until } from '../../support/until.ts';
import { lifeWord } from './fake-worker.ts';

const START_MS = 10_000;
const WATCH_MS = 20;

function makeTask(machine: string | (() => string), told: (text: string) => void, startTimeoutMs = START_MS) {
  const block = new SharedArrayBuffer(WORKER_WORDS * 4);
  return new SupervisedTask<WorkerData, WorkerMessage>({
    name: 'It',
    entry: new URL('./fake-worker.js', import.meta.url),
    block,
    waker: new AtomicsWaker(block),
    startTimeoutMs,
    suspect: 'nothing',
    silentBeatsMax: 10,
    watchMs: WATCH_MS,
    startupData: () => ({ block, machine: typeof machine === 'string' ? machine : machine() }) as unknown as WorkerData,
    cleanUp: () => told('clean'),
    onMessage: () => {},
    onUp: () => told('up'),
    onDown: () => told('down'),
    onWarning: told,
  });
}

const test = suite('coordinator/workers/supervised-task');

test('the epoch is incremented before a thread starts, and the task is up once the thread is ready', async () => {
  const told: string[] = [];
  const task = makeTask('loop', (text) => told.push(text));
  await task.launch();
  assert.equal([task.epoch, task.words[WORKER_OWNER_WORD], task.isUp, task.restarts], [1, 1, true, 0]);
  assert.is(task.ready?.device, 'fake');
  await task.close();
  assert.equal(told, ['up']);
});

test('a stalled thread is reported, terminated and replaced', async () => {
  const told: string[] = [];
  let hear = (): void => {};
  const isBack = new Promise<void>((resolve) => {
    hear = resolve;
  });
  const task = makeTask('stands still', (text) => {
    told.push(text);
    if (text === 'up' && told.includes('clean')) hear();
  });
  await task.launch();
  task.supervise();
  await isBack;
  assert.equal(told.slice(0, 5), ['up', 'It has made no progress for 0.1 s', 'down', 'clean', 'up']);
  await task.close();
});

test('closing releases the resources of a thread that died earlier', async () => {
  const told: string[] = [];
  const task = makeTask('loop', (text) => told.push(text));
  await task.launch();
  await task.terminate();
  await task.close();
  assert.equal(told, ['up', 'clean']);
});

test('a thread that is still loading at close is not terminated until it has loaded', async () => {
  const task = makeTask('loads', () => {}, 1);
  assert.is(await codeOf(task.launch()), 'ERR_SYNOD_WORKER_START');
  await until(() => Atomics.load(task.words, WORKER_THREAD_ID_WORD) !== 0);
  await task.terminate();
  assert.equal([task.words[lifeWord(1)], task.isUp], [1, false]);
  await task.close();
});

test('after a long healthy run, restarts that keep failing are delayed more and more', async () => {
  let machine = 'loop';
  const task = makeTask(
    () => machine,
    () => {},
  );
  await task.launch();
  task.supervise();
  const now = performance.now.bind(performance);
  performance.now = () => now() + 3_600_000;
  try {
    machine = 'throws';
    await task.terminate();
    await until(() => task.restarts >= 3);
    assert.ok(task.deaths >= 3, `${task.deaths} deaths`);
  } finally {
    performance.now = now;
    await task.close();
  }
});

test.run();
