import { EventEmitter } from 'node:events';
import { suite } from 'uvu';
import * as assert from 'uvu/assert';
import { DeferredWork } from '../../../src/replica/worker/deferred-work.ts';
import { watchLoggerThreads } from '../../../src/replica/worker/logger-threads.ts';

const test = suite('integration/machines/logger-threads');

test('a worker waits for a logger that writes from another thread, and flushes it at the end', async () => {
  const work = new DeferredWork(new SharedArrayBuffer(4096), new Float64Array(1), () => {});
  let lines = 5;
  const flush = (done: () => void): void => void setImmediate(() => (--lines > 0 ? flush(done) : done()));
  const stream = { writable: true, writableNeedDrain: true, flush };
  const thread = Object.assign(new EventEmitter(), { stream: new WeakRef(stream) });
  const { now } = performance;
  performance.now = () => 0;
  watchLoggerThreads();
  (process as EventEmitter).emit('worker', thread);
  try {
    await work.pause();
    assert.ok(work.isBehind);
    stream.writableNeedDrain = false;
    await work.finish();
    assert.equal([lines, work.isBehind], [0, false]);
  } finally {
    performance.now = now;
    thread.emit('exit');
  }
});

test.run();
