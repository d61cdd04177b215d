/** Two supervised tasks on one thread. */
import { spawnSync } from 'node:child_process';
import { threadId } from 'node:worker_threads';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { SupervisedTask } from '../../../src/coordinator/workers/supervised-task.ts';
import { CallingThread, PoolThread, type TaskThread } from '../../../src/coordinator/workers/task-thread.ts';
import { AtomicsWaker } from '../../../src/rings/doorbell.ts';
import { WORKER_WORDS } from '../../../src/rings/layout.ts';
import { until } from '../../support/until.ts';
import type { Data, Message } from './shared-task.ts';

const entry = new URL('./shared-task.js', import.meta.url);

async function startBoth(sharedThread: TaskThread, watchMs: number) {
  const tasks = [false, true].map((isGuest) => {
    const block = new SharedArrayBuffer(WORKER_WORDS * 4);
    const ignored = { cleanUp() {}, onMessage() {}, onUp() {}, onDown() {}, onWarning() {} };
    return new SupervisedTask<Data, Message>({
      ...{ name: 'It', entry, block, waker: new AtomicsWaker(block), startTimeoutMs: 60_000, suspect: 'nothing' },
      ...{ silentBeatsMax: 10, watchMs, sharedThread, isGuest, startupData: () => ({ block }), ...ignored },
    });
  });
  for (const task of tasks) {
    await task.launch();
    task.supervise();
  }
  const close = async (): Promise<void> => {
    for (const task of tasks) await task.close();
  };
  return { tasks, threads: () => tasks.map(({ ready }) => ready?.threadId), [Symbol.asyncDispose]: close };
}

const test = suite('coordinator/workers/task-thread');

for (const makeThread of [() => new PoolThread(entry, { tasks: 2 }), () => new CallingThread()]) {
  test('a terminated task restarts on the same thread, and the other task continues', async () => {
    const thread = makeThread();
    await using both = await startBoth(thread, 10_000);
    const [worker, guest] = both.tasks;
    const before = both.threads();
    assert.equal([before[0] === before[1], before[0] === threadId], [true, thread instanceof CallingThread]);
    await worker.terminate();
    await until(() => worker.restarts === 1 && worker.isUp);
    assert.equal([both.threads(), guest.restarts], [before, 0]);
  });
}

test('the watchdog replaces a blocked thread, and both tasks restart on the new one', async () => {
  await using both = await startBoth(new PoolThread(entry, { tasks: 2 }), 20);
  const [before] = both.threads();
  both.tasks[1].post('block');
  await until(() =>
    both.tasks.every(({ restarts, isUp, ready }) => restarts > 0 && isUp && ready?.threadId !== before),
  );
  assert.is(new Set(both.threads()).size, 1);
});

test('ending a thread during a background compilation does not abort the process', () => {
  const program = `(async () => {
    const { PoolThread } = await import('${new URL('../../../src/coordinator/workers/task-thread.js', import.meta.url)}');
    const entry = new URL('${new URL('./compiling-task.js', import.meta.url)}');
    for (const isKilled of [false, true]) {
      const thread = new PoolThread(entry, {});
      thread.join(() => {});
      const id = await thread.run(entry, { control: new MessageChannel().port1 });
      if (isKilled) await thread.terminate(id);
      await thread.leave(true);
    }
    console.log('ended');
  })()`;
  // The old generation has less room than the young one, so V8 wants to start marking.
  const heap = ['--min-semi-space-size=16', '--initial-old-space-size=16'];
  const flags = ['--allow-natives-syntax', '--concurrent-recompilation-delay=100', ...heap];
  const { stdout, stderr } = spawnSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8' });
  assert.is(stdout, 'ended\n', stderr);
});

test.run();
